package client

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestIncrement_ReportsANodeThatIsTooOld(t *testing.T) {
	for status, body := range map[int]string{
		http.StatusBadRequest: `Failed to parse body: unknown field "Delta"`,
		http.StatusConflict:   `{"Errors":[{"OpIndex":0,"What":"unknown KV operation: incr"}]}`,
	} {
		old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}))
		t.Cleanup(old.Close)
		c, err := New(Config{Addresses: []string{old.URL}, HTTP: old.Client()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		if _, _, err := c.Increment(t.Context(), "n", 1); !errors.Is(err, command.ErrCommandLevel) {
			t.Errorf("after the response %s: %v", body, err)
		}
	}
}
