package agent

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestRecordRemoval_StopsOnlyARemovedLearnerWithData(t *testing.T) {
	for _, c := range []struct {
		ended          error
		hasData, stops bool
	}{
		{command.ErrRemoved, true, true},
		{command.ErrRemoved, false, false},
		{command.ErrWrongCluster, true, false},
		{&command.UnconfirmedError{Claim: command.ErrRemoved}, true, false},
	} {
		cfg := Config{Role: command.RoleLearner, DataDir: t.TempDir()}
		if c.hasData {
			if err := os.WriteFile(filepath.Join(cfg.DataDir, datadir.StateFile), nil, datadir.FileMode); err != nil {
				t.Fatal(err)
			}
		}
		recordRemoval(t.Context(), cfg, Host{}, c.ended)
		if err := datadir.CheckRemoved(cfg.DataDir); errors.Is(err, command.ErrRemoved) != c.stops {
			t.Errorf("%+v: the next start returns %v", c, err)
		}
	}
}
