package agent

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/internal/pki"
)

// clientCAPeriod is how often the file of --client-ca is read.
const clientCAPeriod = time.Second

// clientAuthorities are those that clients need a certificate of: what their file held when it was last usable.
type clientAuthorities struct {
	mu      sync.Mutex
	text    []byte         // guarded by mu
	pool    *x509.CertPool // guarded by mu; nil before the file was usable
	problem error          // guarded by mu: why it is not usable now
}

func (a *clientAuthorities) current() (*x509.CertPool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.pool, a.problem
}

func (a *clientAuthorities) read(file string, log hclog.Logger) {
	text, err := pki.ReadText(file)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil && (a.pool == nil || !bytes.Equal(text, a.text)) {
		if pool := x509.NewCertPool(); pool.AppendCertsFromPEM(text) {
			a.text, a.pool = text, pool
		} else {
			err = fmt.Errorf("%s holds no certificate", file)
		}
	}
	if err != nil && a.problem == nil && a.pool != nil {
		log.Warn("--client-ca is not usable, the authorities before stay in force", "error", err)
	}
	a.problem = err
}

// require has a port check its clients against a file, which is followed until ctx ends.
func (a *clientAuthorities) require(ctx context.Context, conf *tls.Config, file string, log hclog.Logger) error {
	a.read(file, log)
	if pool, err := a.current(); pool == nil {
		return err
	}
	conf.ClientAuth = tls.RequireAndVerifyClientCert
	base := conf.Clone()
	conf.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		now := base.Clone()
		now.ClientCAs, _ = a.current()
		return now, nil
	}
	go func() {
		for {
			select {
			case <-time.After(clientCAPeriod):
				a.read(file, log)
			case <-ctx.Done():
				return
			}
		}
	}()
	return nil
}
