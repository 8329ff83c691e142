package pki

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
)

const day = 24 * time.Hour

// days returns the period between two numbers of days from now.
func days(from, until time.Duration) validity {
	return validity{time.Now().Add(from * day), time.Now().Add(until * day)}
}

// writeEdgeFiles writes a CA, and an edge's certificate and key, to the files in cfg.
func writeEdgeFiles(t *testing.T, cfg Config, ca, leaf validity) {
	t.Helper()
	key, _ := newKey()
	keyDER, _ := x509.MarshalPKCS8PrivateKey(key)
	signer := authorities(t, secret)[0]
	root := *signer.Cert
	root.NotBefore, root.NotAfter = ca.from, ca.until
	rootDER, rootErr := x509.CreateCertificate(rand.Reader, &root, &root, signer.key.Public(), signer.key)
	template := &x509.Certificate{NotBefore: leaf.from, NotAfter: leaf.until, URIs: []*url.URL{Name{Site: "shop", Role: command.RoleEdge, Node: "till"}.URI()}}
	leafDER, leafErr := x509.CreateCertificate(rand.Reader, template, &root, key.Public(), signer.key)
	if rootErr != nil || leafErr != nil {
		t.Fatal(rootErr, leafErr)
	}
	for path, block := range map[string]*pem.Block{
		cfg.CAFile: {Type: chainBlock, Bytes: rootDER}, cfg.CertFile: {Type: chainBlock, Bytes: leafDER}, cfg.KeyFile: {Type: keyBlock, Bytes: keyDER},
	} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestKeeper_StartsWithWrongDatesOnlyIfTheNodeHasData(t *testing.T) {
	good := days(-1, 30)
	for want, c := range map[string]struct{ ca, leaf validity }{
		"the certificate of till has expired":                 {good, days(-40, -10)},
		"the certificate of till is not yet valid":            {good, days(1, 30)},
		"the CA of the certificate of till has expired":       {days(-90, -2), good},
		"the CA of the certificate of till is not yet valid:": {days(1, 90), good},
	} {
		dir := t.TempDir()
		cfg := Config{
			Name: "till", Site: "shop", Role: command.RoleEdge, Log: hclog.NewNullLogger(),
			CertFile: filepath.Join(dir, "crt"), KeyFile: filepath.Join(dir, "key"), CAFile: filepath.Join(dir, "ca"),
		}
		writeEdgeFiles(t, cfg, c.ca, c.leaf)
		if err := New(cfg).Begin(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("without data: %v, want %q", err, want)
		}
		cfg.HasData = true
		k := New(cfg)
		if err := k.Begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := k.State(); !s.Invalid || !strings.HasPrefix(s.Problem, want) || !strings.Contains(s.Problem, "clock") {
			t.Errorf("with data: %+v, want %q", s, want)
		}
		if own := k.Current(); own.verify([]*x509.Certificate{own.Certificate.Leaf}, time.Now()) == nil {
			t.Errorf("%s, but a peer would accept it", want)
		}
		// Valid files replace the invalid ones, but not the other way round.
		for _, next := range []struct{ ca, leaf validity }{{good, good}, c} {
			writeEdgeFiles(t, cfg, next.ca, next.leaf)
			_ = k.refresh(t.Context(), false)
			if k.State().Invalid {
				t.Errorf("after the files were replaced: %+v", k.State())
			}
		}
	}
}

// bubbleHost is a host with the right time in a synctest bubble.
type bubbleHost struct{}

func (bubbleHost) Wall() time.Time          { return time.Now() }
func (bubbleHost) Monotonic() time.Duration { return time.Since(time.Unix(0, 0)) }

func TestCredentials_BelieveAnUnsignedTimeOnlyIfItIsSafe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fresh, restarted, confirmed := homeclock.New(bubbleHost{}), homeclock.New(bubbleHost{}), homeclock.New(bubbleHost{})
		restarted.Seed(time.Now().Add(-20*day), time.Time{})
		reading, _ := confirmed.Measure(func() (time.Time, error) { return time.Now(), nil })
		confirmed.Set(reading)
		for what, c := range map[string]struct {
			clock *homeclock.Clock
			own   validity
			told  time.Duration
			want  bool
		}{
			"back, while its certificate is valid":         {restarted, days(-15, 15), -10 * day, true},
			"back, from a confirmed time":                  {confirmed, days(-15, 15), -time.Hour, false},
			"back, on a new node":                          {fresh, days(-15, 15), -10 * day, true},
			"back, to before a new node's certificate":     {fresh, days(-15, 15), -20 * day, false},
			"back, to when its certificate was valid":      {restarted, days(-35, -5), -10 * day, true},
			"back, to before a time that has passed":       {restarted, days(-35, -5), -30 * day, false},
			"forward, to when its certificate has expired": {restarted, days(-15, 15), 60 * day, true},
		} {
			if got := (&Credentials{valid: c.own}).believes(time.Now().Add(c.told), c.clock); got != c.want {
				t.Errorf("%s: got %v", what, got)
			}
		}
	})
}
