package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// scripted is an http.RoundTripper that simulates the network and the nodes a and b.
type scripted func(http.ResponseWriter, *http.Request) error

func (s scripted) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("X-Consul-Index", "1")
	w.Header().Set("Content-Type", "application/json")
	if err := s(w, r); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func (s scripted) client(t *testing.T) *Client {
	c, err := New(Config{Addresses: []string{"a:1", "b:1"}, Token: "secret\r\n", HTTP: &http.Client{Transport: s}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestOnce_OutcomeStaysUnknownUntilDecided(t *testing.T) {
	for code, want := range map[string]error{
		"":                        command.ErrOutcomeUnknown, // no server is reachable
		command.ErrNoLeader.Code:  command.ErrOutcomeUnknown,
		command.ErrForbidden.Code: command.ErrOutcomeUnknown,
		command.ErrKeyReused.Code: command.ErrKeyReused,
	} {
		synctest.Test(t, func(t *testing.T) {
			tries := 0
			c := scripted(func(w http.ResponseWriter, r *http.Request) error {
				if tries++; tries == 1 {
					httptrace.ContextClientTrace(r.Context()).WroteHeaders()
				}
				if tries == 1 || code == "" {
					return io.ErrClosedPipe
				}
				w.WriteHeader(http.StatusInternalServerError)
				_, err := io.WriteString(w, `{"Error":"`+code+`","Message":"no"}`)
				return err
			}).client(t)
			if _, _, err := c.Put(t.Context(), "k", nil, Once()); !errors.Is(err, want) || errors.As(err, new(*UnreachableError)) {
				t.Errorf("after %q: %v", code, err)
			}
		})
	}
}

func TestSessionRenewal_SurvivesAHungNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := scripted(func(w http.ResponseWriter, r *http.Request) error {
			if r.Host == "a:1" {
				<-r.Context().Done()
				return r.Context().Err()
			}
			_, err := io.WriteString(w, `[{"ID":"s"}]`)
			return err
		}).client(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.renewPeriodically(ctx, "s", "", 15*time.Second, time.Now(), func(time.Time) {}); err != nil {
			t.Error(err)
		}
	})
}

func TestClient_TrimsTokenAndIdempotencyKey(t *testing.T) {
	var got string
	c := scripted(func(w http.ResponseWriter, r *http.Request) error {
		got = r.Header.Get("X-Consul-Token") + r.Header.Get("Idempotency-Key")
		_, err := io.WriteString(w, "true")
		return err
	}).client(t)
	if _, _, err := c.Put(t.Context(), "k", nil, IdempotencyKey("-key\n")); err != nil || got != "secret-key" {
		t.Errorf("%q, %v", got, err)
	}
}
