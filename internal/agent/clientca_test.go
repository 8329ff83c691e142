package agent

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/internal/security/pki"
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
		r := &nodeRun{ctx: t.Context(), cfg: Config{TLS: TLS{ClientCAFile: file}}, log: hclog.NewNullLogger(), recovery: &recovery{}}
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
