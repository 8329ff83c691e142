package operatorcmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestOperatorReadmit_SaysWhetherANodeHasAsked(t *testing.T) {
	for _, tt := range []struct{ name, list, want string }{
		{"waiting", `{"Waiting":[{"Name":"e1","Site":"shop-1"},{"Name":"e2","Site":"shop-2"}]}`, "Waiting, and due to renew within about a minute: e1."},
		{"only another site is waiting", `{"Waiting":[{"Name":"e2","Site":"shop-2"}]}`, "No node was waiting for this"},
		{"the list fails", `not JSON`, "could not be listed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					fmt.Fprint(w, tt.list)
				} else {
					fmt.Fprint(w, `{"Site":"shop-1","Until":"2100-01-01T00:00:00Z"}`)
				}
			}))
			defer node.Close()
			t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
			got := clitest.Run(t, "", "operator", "readmit", "--site", "shop-1")
			if !strings.Contains(got.Out, tt.want) || !strings.Contains(got.Out, "join token") {
				t.Errorf("got %+v, want %q and the advice on join tokens", got, tt.want)
			}
		})
	}
}

func TestOperatorReadmitCancel_NamesTheReadmissionsThatStillApply(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			fmt.Fprint(w, "true")
			return
		}
		fmt.Fprint(w, `{"Readmitted":[{"Site":"a","Node":"e1"},{"Site":"b"}]}`)
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	for name, want := range map[string]string{"b/e2": "readmit cancel b", "a/e3": "", "c": ""} {
		got := fmt.Sprint(clitest.Run(t, "", "operator", "readmit", "cancel", name))
		if !strings.Contains(got, want) || strings.Contains(got, "still") != (want != "") {
			t.Errorf("%s: got %s, want %q", name, got, want)
		}
	}
}
