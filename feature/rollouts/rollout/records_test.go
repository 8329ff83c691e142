package rollout

import (
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"testing"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func TestRecords_KeepEveryFieldOfTheStoredSamples(t *testing.T) {
	for file, rec := range map[string]any{"testdata/record-v9.json": &record{}, "testdata/site-v9.json": &siteRecord{}} {
		var want, got map[string]any
		stored, err := os.ReadFile(file)
		if err := errors.Join(err, json.Unmarshal(stored, &want), json.Unmarshal(stored, rec)); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(bytesutil.MustJSON(rec), &got); err != nil {
			t.Fatal(err)
		}
		for field := range want {
			if !reflect.DeepEqual(got[field], want[field]) {
				t.Errorf("%s: %s is stored again as %v, want %v", file, field, got[field], want[field])
			}
		}
	}
}
