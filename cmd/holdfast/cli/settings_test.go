package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestSettings_KeepAConcurrentChange(t *testing.T) {
	for line, current := range map[string]string{
		"quota set a/ --keys 5":          `[{"Prefix":"a/","MaxBytes":9,"ModifyIndex":7}]`,
		"backup set --keep 40d --wait 0": `{"Settings":{"To":"/b"},"ModifyIndex":7}`,
		"backup off --yes":               `{"Settings":{"To":"/b"},"ModifyIndex":7}`,
		"backup require a/ --wait 1s":    `{"RequiredIndex":7}`,
	} {
		clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
			w.Header().Set("Content-Type", "application/json")
			switch {
			case strings.HasPrefix(r.URL.Path, "/v1/plan/"):
				return false
			case r.Method == http.MethodGet:
				fmt.Fprint(w, current)
			case r.URL.Query().Get("cas") == "7":
				w.Header().Set("X-Holdfast-Error", "changed")
				w.WriteHeader(http.StatusConflict)
				fmt.Fprint(w, `{"error":"changed","message":"changed"}`)
			default:
				fmt.Fprint(w, true)
			}
			return true
		})
		clitest.WantLine(t, line, 1, "has changed since this command read it")
	}
}
