package agent

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestSetRequired_DoesNotRecreateMissingDataDirectory(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	c := &certificates{marker: filepath.Join(data, ".tls", "required")}
	if err := c.setRequired(true); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("while it is away: %v", err)
	}
	if err := errors.Join(os.Mkdir(data, 0o700), c.setRequired(true), c.setRequired(true)); err != nil {
		t.Errorf("when it comes back: %v", err)
	}
}
