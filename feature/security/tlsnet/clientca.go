package tlsnet

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// RecheckPeriod is how often the certificates of open connections are checked again.
const RecheckPeriod = time.Second

// ClientCAs verifies client certificates against the last usable contents of the --client-ca file.
type ClientCAs struct {
	mu      sync.Mutex
	text    []byte     // guarded by mu
	trust   *pki.Trust // guarded by mu; nil before the file was usable
	problem error      // guarded by mu: why the file is not usable now

	rechecking sync.Mutex // serializes recheck, because runs of the node can overlap
	open       sync.Map   // net.Conn to *pki.Peer, for the connections whose certificate was accepted
}

// Current returns the CAs in force, which may be nil, and why their file is not usable now.
func (a *ClientCAs) Current() (*pki.Trust, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.trust, a.problem
}

// Unusable returns why no client can be verified, or nil. It is also nil without --client-ca.
func (a *ClientCAs) Unusable() error {
	if trust, err := a.Current(); trust == nil {
		return err
	}
	return nil
}

func (a *ClientCAs) read(file string, log hclog.Logger) {
	text, err := pki.ReadText(file)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil && (a.trust == nil || !bytes.Equal(text, a.text)) {
		if trust, invalid := pki.ParseTrust(text); invalid == nil {
			a.text, a.trust = text, trust
		} else {
			err = fmt.Errorf("%s: %w", file, invalid)
		}
	}
	if err != nil && a.problem == nil && a.trust != nil {
		log.Warn("cannot load --client-ca; keeping the previous CAs", "error", err)
	}
	a.problem = err
}

// Save copies the CAs in force to good.
func (a *ClientCAs) Save(good *pki.LastGood) {
	a.mu.Lock()
	text := a.text
	a.mu.Unlock()
	if text != nil {
		good.Save(text, nil)
	}
}

// Restore uses the CAs in good if the file has not been usable since the start.
func (a *ClientCAs) Restore(good *pki.LastGood, log hclog.Logger) {
	text := good.Load()
	a.mu.Lock()
	defer a.mu.Unlock()
	if trust, err := pki.ParseTrust(text); err == nil && a.trust == nil {
		a.text, a.trust = text, trust
		log.Warn("cannot load --client-ca; keeping the previous CAs", "error", a.problem)
	}
}

// Require makes conf demand a client certificate from the CAs in file. Until ctx is cancelled, it
// reloads the file and closes connections whose certificate is no longer valid. admit can reject a
// certificate that is otherwise valid. All handshakes fail until the file has been usable once.
func (a *ClientCAs) Require(ctx context.Context, conf *tls.Config, file string, admit func(*x509.Certificate) error, log hclog.Logger) {
	a.read(file, log)
	now := conf.Time
	if now == nil {
		now = time.Now
	}
	check := func(peer *pki.Peer) error {
		trust, _ := a.Current()
		if err := peer.Check(trust, now()); err != nil {
			return err
		}
		return admit(peer.Chain[0])
	}
	conf.ClientAuth = tls.RequireAndVerifyClientCert
	base := conf.Clone()
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		trust, err := a.Current()
		if trust == nil {
			return nil, fmt.Errorf("--client-ca: %w", err)
		}
		next := base.Clone()
		next.ClientCAs = trust.Pool()
		next.VerifyConnection = func(cs tls.ConnectionState) error { // also runs for resumed sessions
			peer := &pki.Peer{Chain: cs.PeerCertificates, Usage: x509.ExtKeyUsageClientAuth}
			if err := check(peer); err != nil {
				return err
			}
			a.open.Store(hello.Conn, peer)
			return nil
		}
		return next, nil
	}
	go retry.Every(ctx, RecheckPeriod, func() {
		a.read(file, log)
		a.recheck(check, log)
	})
}

// recheck closes the connections that fail check.
func (a *ClientCAs) recheck(check func(*pki.Peer) error, log hclog.Logger) {
	a.rechecking.Lock()
	defer a.rechecking.Unlock()
	a.open.Range(func(key, peer any) bool {
		if err := check(peer.(*pki.Peer)); err != nil {
			conn := key.(net.Conn)
			log.Warn("closing a client connection", "address", conn.RemoteAddr(), "reason", err)
			_ = conn.Close()
			a.open.Delete(key)
		}
		return true
	})
}

// Forget stops checking a closed connection. raw is the connection below TLS.
func (a *ClientCAs) Forget(raw net.Conn) { a.open.Delete(raw) }
