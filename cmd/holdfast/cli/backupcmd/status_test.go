package backupcmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestBackupStatus_FailsIfARequiredJournalHasStalled(t *testing.T) {
	for journaled, want := range map[string]int{"a": 0, "1:a,b": 0, "a,b": 1, "missing": 1} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if r.URL.Path == "/v1/backup" {
				fmt.Fprintf(w, `{"Required":[{"Prefix":"t/","Journaled":%q}]}`, journaled)
			} else {
				fmt.Fprint(w, `[{"Name":"a","State":"level"},{"Name":"b","State":"silent"}]`)
			}
		}))
		defer node.Close()
		if r := clitest.Run(t, "", "backup", "status", "--http-addr", node.URL); r.Status != want || strings.Contains(r.Err, "may fail") != (want == 1) {
			t.Errorf("%s: %+v", journaled, r)
		}
	}
}
