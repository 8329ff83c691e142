package backupcmd

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
)

func TestJournalRecover_ObjectsAtANodeThatCannotReportDeletesAndRenewals(t *testing.T) {
	for _, reports := range []bool{false, true} {
		clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodGet {
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprint(w, `{"HasSchemas":false}`)
				return true
			}
			w.Header().Set("X-Consul-Index", "9")
			if reports {
				w.Header().Set("X-Holdfast-Touched", "0")
			}
			w.WriteHeader(http.StatusNotFound)
			return true
		})
		c, err := client.New(client.Config{Addresses: []string{os.Getenv("HOLDFAST_HTTP_ADDR")}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		file, p := filepath.Join(t.TempDir(), "aside"), lost.New(c, lost.Options{})
		clitest.EditFile(t, file, `{"revision":6,"op":"put","key":"k"}`)
		if err := errors.Join(p.AddFile(t.Context(), file), p.Compare(t.Context())); err != nil {
			t.Fatal(err)
		}
		p.Keys = nil // only the effects remain to be confirmed
		cmd := newJournalRecover()
		cmd.SetContext(t.Context())
		if err := new(recovery).confirm(cmd, nil, p); (err == nil) != reports {
			t.Errorf("the node reports such writes: %t; the guard returns %v", reports, err)
		}
	}
}
