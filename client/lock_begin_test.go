package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const fullStoreRefusal = `{"error":"data_full","message":"the store is full"}`

// refuseLikeAFullStore responds to the first request of a lock so that the client lets the server choose the session's ID.
func refuseLikeAFullStore(w http.ResponseWriter) {
	w.WriteHeader(http.StatusInsufficientStorage)
	_, _ = io.WriteString(w, fullStoreRefusal)
}

// noteSent tells the client that a server may have received r, as a real transport does.
func noteSent(r *http.Request) {
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil && trace.WroteHeaders != nil {
		trace.WroteHeaders()
	}
}

func TestLock_ContinuesAfterEachOutcomeOfItsFirstRequest(t *testing.T) {
	// A script has the expected requests, each with its response: a body, or a status and an error code.
	const unknown, gone, created = "500:outcome_unknown", "404:session_not_found", `create={"ID":"s"}`
	for name, c := range map[string]struct {
		try    bool
		script string
		want   error
	}{
		"free":             {script: "POST=true"},
		"held":             {script: "POST=false PUT=true"},
		"held, with Try":   {try: true, script: "POST=false DELETE=false", want: ErrLockHeld},
		"late response":    {script: "POST=late renew=[{}] PUT=true"},
		"canceled":         {script: "POST=cancel DELETE=true", want: context.Canceled},
		"full store":       {script: "POST=507:data_full " + created + " PUT=true"},
		"paused":           {script: "POST=503:busy " + created + " PUT=503:busy PUT=true"},
		"denied":           {script: "POST=403:forbidden create=403:forbidden", want: command.ErrForbidden},
		"no leader":        {script: "POST=500:no_leader", want: command.ErrNoLeader},
		"not journaled":    {script: "POST=504:not_journaled renew=[{}] PUT=true"},
		"applied":          {script: "POST=" + unknown + " renew=500:no_leader renew=[{}] PUT=true"},
		"not applied":      {script: "POST=" + unknown + " renew=" + gone + " DELETE=false " + created + " PUT=true"},
		"applied later":    {script: "POST=" + unknown + " renew=" + gone + " DELETE=" + unknown + " renew=[{}] PUT=true"},
		"denied afterward": {script: "POST=" + unknown + " renew=403:forbidden DELETE=true", want: command.ErrForbidden},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				script := strings.Fields(c.script)
				api, err := New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
					noteSent(r)
					w, name := httptest.NewRecorder(), r.Method
					if rest, ok := strings.CutPrefix(r.URL.Path, "/v1/session/"); ok {
						name, _, _ = strings.Cut(rest, "/")
					} else if r.Method == http.MethodGet { // a ping
						return w.Result(), nil
					}
					if len(script) == 0 || !strings.HasPrefix(script[0], name+"=") {
						t.Errorf("got the request %s, want %q", name, script)
						cancel()
						return nil, io.ErrClosedPipe
					}
					body := script[0][len(name)+1:]
					script = script[1:]
					w.Header().Set("X-Consul-Index", "7")
					var status int
					var code string
					if n, _ := fmt.Sscanf(body, "%d:%s", &status, &code); n == 2 {
						w.WriteHeader(status)
						body = fmt.Sprintf(`{"error":%q,"message":"refused"}`, code)
					} else if body == "late" {
						time.Sleep(6 * time.Second) // in virtual time
						body = "true"
					} else if body == "cancel" {
						cancel()
						return nil, context.Canceled
					}
					_, _ = io.WriteString(w, body)
					return w.Result(), nil
				})}})
				if err != nil {
					t.Fatal(err)
				}
				l, err := api.Lock(ctx, "k", LockOptions{Try: c.try})
				if err == nil {
					l.stop()
				}
				if !errors.Is(err, c.want) || len(script) > 0 || (err == nil && l.Fence != 7) {
					t.Errorf("got %+v, %v, and the requests %q are missing", l, err, script)
				}
			})
		})
	}
}

func TestLock_ReturnsSoonAfterItsContextIfItsFirstRequestHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		released := make(chan struct{})
		api, err := New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			noteSent(r)
			select {
			case <-r.Context().Done():
				return nil, r.Context().Err()
			case <-time.After(2 * sessionGrace):
			}
			if r.Method == http.MethodDelete {
				close(released)
			}
			w := httptest.NewRecorder()
			_, _ = io.WriteString(w, "true")
			return w.Result(), nil
		})}})
		if err != nil {
			t.Fatal(err)
		}
		const limit = 100 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		began := time.Now()
		if _, err := api.Lock(ctx, "k", LockOptions{}); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > limit+sessionGrace {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
		api.Close()
		select {
		case <-released:
		default:
			t.Error("Close has not waited for the release of a lock that the request may have acquired")
			<-released
		}
	})
}
