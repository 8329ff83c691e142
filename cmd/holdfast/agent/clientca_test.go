package agent

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

func TestClientCAs_ReloadTheirFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		authorities, err := pki.ParseSecrets([]byte(pki.NewSecret() + "\n" + pki.NewSecret()))
		must(err)
		roots, file := authorities.Roots(), filepath.Join(t.TempDir(), "ca.pem")
		r := &nodeRun{ctx: t.Context(), cfg: Config{Role: command.RoleVoter, TLS: TLS{ClientCAFile: file}}, log: hclog.NewNullLogger(), recovery: &recovery{}}
		if _, err := r.clientTLSConfig(); err == nil {
			t.Error("the port opens without the file")
		}
		must(os.WriteFile(file, pki.EncodeCertificates(roots[:1]), 0o600))
		port, err := r.clientTLSConfig()
		must(err)
		want := x509.NewCertPool()
		want.AddCert(roots[1])
		for _, text := range [][]byte{pki.EncodeCertificates(roots[1:]), nil} {
			must(os.WriteFile(file, text, 0o600))
			<-time.After(5 * time.Second) // virtual time
			conf := port
			if port.GetConfigForClient != nil {
				conf, err = port.GetConfigForClient(&tls.ClientHelloInfo{})
				must(err)
			}
			if !conf.ClientCAs.Equal(want) || conf.ClientAuth != port.ClientAuth {
				t.Errorf("with a file of %d bytes the second authority is not the one in force", len(text))
			}
		}
		_, err = r.clientTLSConfig() // as in a restart after a disk failure
		must(err)
	})
}

func TestClientCAs_RejectAllHandshakesAtANodeWithDataUntilTheirFileIsValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authorities, err := pki.ParseSecrets([]byte(pki.NewSecret()))
		if err != nil {
			t.Fatal(err)
		}
		text, file := pki.EncodeCertificates(authorities.Roots()), filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(file, text[:200], 0o600); err != nil {
			t.Fatal(err)
		}
		r := newNodeRun(t.Context(), Config{Role: command.RoleLearner, DataDir: t.TempDir(), TLS: TLS{ClientCAFile: file}}, Host{}, &recovery{})
		port, err := r.clientTLSConfig()
		if err != nil {
			t.Fatal(err)
		}
		if r.checkAddresses() == nil {
			t.Error("a node without data starts")
		}
		r.info.identity.ClusterID = "cluster"
		if err := r.checkAddresses(); err != nil {
			t.Errorf("a node with data does not start: %v", err)
		}
		if _, err := port.GetConfigForClient(&tls.ClientHelloInfo{}); err == nil || !strings.Contains(r.portProblem(), file) {
			t.Errorf("a handshake gets the error %v, and the problem is %q", err, r.portProblem())
		}
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		<-time.After(5 * time.Second) // virtual time
		conf, err := port.GetConfigForClient(&tls.ClientHelloInfo{})
		if err != nil || conf.ClientAuth != tls.RequireAndVerifyClientCert || r.portProblem() != "" {
			t.Errorf("with a valid file, a handshake gets the error %v, and the problem is %q", err, r.portProblem())
		}
	})
}

func TestClientCAs_RestartWithTheLastGoodFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		authorities, err := pki.ParseSecrets([]byte(pki.NewSecret()))
		must(err)
		dir, file := t.TempDir(), filepath.Join(t.TempDir(), "ca.pem")
		start := func(file string) *nodeRun {
			r := newNodeRun(t.Context(), Config{Role: command.RoleEdge, DataDir: dir, TLS: TLS{ClientCAFile: file}}, Host{}, &recovery{})
			_, err := r.clientTLSConfig()
			must(err)
			must(r.checkClientCAs(true))
			<-time.After(5 * time.Second) // virtual time
			return r
		}
		must(os.WriteFile(file, pki.EncodeCertificates(authorities.Roots()), 0o600))
		running := start(file)
		must(os.Truncate(file, 200))
		for _, r := range []*nodeRun{running, start(file)} {
			if err := r.recovery.clientCA.Unusable(); err != nil || !strings.Contains(r.portProblem(), file) {
				t.Errorf("clients get the error %v, and the problem is %q", err, r.portProblem())
			}
		}
		if start(file+"2").recovery.clientCA.Unusable() == nil {
			t.Error("the copy stands in for another file")
		}
	})
}
