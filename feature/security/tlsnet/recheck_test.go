package tlsnet

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

func TestRecheck_ClosesConnectionsWithInvalidCertificates(t *testing.T) {
	for name, invalidate := range map[string]func(w *world){
		"valid":   nil,
		"expired": func(*world) { <-time.After(pki.Lifetime + time.Second) }, // virtual time
		"removed": func(w *world) { w.removed.Store("n2-01", true) },
	} {
		inVirtualTime(t, func(w *world) {
			n1, n2 := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("n2", "home", &pki.Config{Secret: secret})
			_, far, err := w.connect(n2, n1, "n1:1")
			if err != nil {
				w.Fatal(err)
			}
			n1.Recheck()
			if invalidate != nil {
				invalidate(w)
			}
			if err := n1.keeper.Begin(w.Context()); err != nil { // renews n1's own certificate
				w.Fatal(err)
			}
			n1.Recheck()
			n1.Recheck()
			if _, err := far.Write([]byte("x")); (err == nil) != (invalidate == nil) {
				w.Errorf("%s: writing to the connection: %v", name, err)
			}
		})
	}
}

func TestRecheck_ReplacesConnectionsInTurns(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		file := filepath.Join(w.TempDir(), "secret")
		w.must(os.WriteFile(file, []byte(secret), 0o600))
		n1, n2 := w.node("n1", "home", &pki.Config{SecretFile: file}), w.node("n2", "home", &pki.Config{Secret: secret})
		var links []*Conn
		for range maxOutdated + 2 {
			_, far, err := w.connect(n2, n1, "n1:1")
			w.must(err)
			far.(*Conn).Outdated()
			links = append(links, far.(*Conn))
		}
		expect := func(when string, want int) (outdated []*Conn) {
			n1.Recheck()
			for _, c := range links {
				select {
				case <-c.Outdated():
					outdated = append(outdated, c)
				default:
				}
			}
			if len(outdated) != want {
				w.Fatalf("%s, %d connections are outdated, want %d", when, len(outdated), want)
			}
			return outdated
		}
		expect("with the same CAs", 0)

		w.must(os.WriteFile(file, []byte(pki.NewSecret()+"\n"+secret), 0o600))
		w.must(n1.keeper.Begin(w.Context()))
		first := expect("after the change", maxOutdated)
		expect("while none is replaced", maxOutdated)
		w.must(first[0].Close())
		expect("after one is replaced", maxOutdated+1)

		w.pass(2 * replaceTime)
		n1.Recheck()
		expect("after the time for the others has passed", len(links))
	})
}

func TestEnroll_RejectsHostNamesOfOtherSites(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1 := w.node("n1", "home", &pki.Config{Secret: secret, Hosts: []string{"kv.example.org"}})
		authorities, _ := pki.ParseSecrets([]byte(secret))
		for _, allowed := range [][]string{nil, {"kv.example.org"}} {
			token, _ := authorities.SignToken(pki.JoinToken{Role: command.RoleLearner, Site: "east", Expires: time.Now().Add(time.Hour), Hosts: allowed})
			err := pki.New(pki.Config{
				ID: "e1-01", Site: "east", Role: command.RoleLearner, Hosts: []string{"KV.example.org"}, Token: token, KeptFile: filepath.Join(w.TempDir(), "kept"),
				Members: func() []string { return []string{"n1:1"} }, Dial: n1.host.Dial, Log: hclog.NewNullLogger(),
			}).Begin(w.Context())
			if (allowed != nil && err != nil) || (allowed == nil && (err == nil || !strings.Contains(err.Error(), "--allow-host"))) {
				w.Errorf("with a token that allows %v: %v", allowed, err)
			}
		}
	})
}
