package tlsnet

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

func TestEnroll_RejectsIdentityOfAnotherMember(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1 := w.node("n1", "home", &pki.Config{Secret: secret, Cluster: func() []command.Member {
			return []command.Member{{ID: "n1-01", Name: "n1", Site: "home", RaftAddr: "N1.example.org:1"}}
		}})
		authorities, _ := pki.ParseSecrets([]byte(secret))
		token, _ := authorities.NewToken(command.RoleLearner, "east", time.Now().Add(time.Hour))
		for what, cfg := range map[string]pki.Config{"id": {ID: "n1-01"}, "host name": {ID: "e1-01", Hosts: []string{"n1.example.org"}}, "wildcard": {ID: "e1-01", Hosts: []string{"*.example.org"}}, "": {ID: "e1-01"}} {
			cfg.Site, cfg.Role, cfg.Token, cfg.KeptFile = "east", command.RoleLearner, token, filepath.Join(w.TempDir(), "kept")
			cfg.Members, cfg.Dial, cfg.Log = func() []string { return []string{"n1:1"} }, n1.host.Dial, hclog.NewNullLogger()
			if err := pki.New(cfg).Begin(w.Context()); (err == nil) != (what == "") {
				w.Errorf("with the voter's %q: %v", what, err)
			}
		}
	})
}

func TestConn_RejectsCertificateOfRemovedMember(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, n2 := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("n2", "home", &pki.Config{Secret: secret})
		w.removed.Store("n2-01", true)
		_, far, err := w.connect(n2, n1, "n1:1")
		if err != nil {
			w.Fatal(err)
		}
		if _, err := far.(*Conn).Credential(); !errors.Is(err, command.ErrRemoved) {
			w.Errorf("it says %v", err)
		}
	})
}
