package client

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/tlsfiles"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// selfSigned is a certificate for 127.0.0.1 that is its own CA.
type selfSigned struct {
	cert, key string
	pair      tls.Certificate
	pool      *x509.CertPool
}

func newSelfSigned(t *testing.T) selfSigned {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	s := selfSigned{
		cert: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		key:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
		pair: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, pool: x509.NewCertPool(),
	}
	if !s.pool.AppendCertsFromPEM([]byte(s.cert)) {
		t.Fatal(err)
	}
	return s
}

// serveTLS starts a server with the certificate own that closes each connection. It requires a certificate from clients, if that is not nil.
func serveTLS(t *testing.T, own selfSigned, clients *x509.CertPool) string {
	s := httptest.NewUnstartedServer(respondWith(`"leader"`))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{own.pair}, ClientCAs: clients}
	if clients != nil {
		s.TLS.ClientAuth = tls.RequireAndVerifyClientCert
	}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Config.SetKeepAlivesEnabled(false)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.URL
}

func writeText(t *testing.T, path, text string) string {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func loadTLS(t *testing.T, files TLS) *tls.Config {
	conf, err := files.Config()
	if err != nil {
		t.Fatal(err)
	}
	return conf
}

// prober returns a function that reports whether one client can make a request.
func prober(t *testing.T, address string, conf *tls.Config) func() bool {
	c, err := New(Config{Addresses: []string{address}, TLS: conf, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return func() bool {
		_, err := c.readHeaders(t.Context(), c.seeds[0], getRequest("/healthz"))
		return err == nil
	}
}

func TestTLS_FailedHandshakeNamesAFileThatIsIgnored(t *testing.T) {
	old, next := newSelfSigned(t), newSelfSigned(t)
	file := writeText(t, filepath.Join(t.TempDir(), "ca.pem"), old.cert)
	c, err := New(Config{Addresses: []string{serveTLS(t, next, nil)}, TLS: loadTLS(t, TLS{CAFile: file}), DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for text, named := range map[string]bool{old.cert: false, next.cert[:100]: true} {
		writeText(t, file, text)
		if _, _, err := c.Leader(t.Context()); err == nil || strings.Contains(err.Error(), file) != named {
			t.Errorf("got %v, want an error that names the file: %t", err, named)
		}
	}
}

func TestTLS_FollowsTheCAs(t *testing.T) {
	old, next, unrelated := newSelfSigned(t), newSelfSigned(t), newSelfSigned(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "ca.pem")
	writeText(t, filepath.Join(dir, "other.pem"), unrelated.cert)
	for _, files := range []TLS{{CAFile: file}, {CAPath: dir}} {
		writeText(t, file, old.cert)
		conf := loadTLS(t, files)
		reachesOld, reachesNext := prober(t, serveTLS(t, old, nil), conf), prober(t, serveTLS(t, next, nil), conf.Clone())
		for i, step := range []struct {
			text      string
			old, next bool
		}{
			{old.cert, true, false},
			{"", true, false},
			{next.cert + old.cert[:100], true, false},
			{next.cert + old.cert, true, true},
			{next.cert, false, true},
		} {
			writeText(t, file, step.text)
			if gotOld, gotNext := reachesOld(), reachesNext(); gotOld != step.old || gotNext != step.next {
				t.Errorf("%+v, step %d: trusts the old CA: %t, and the new one: %t", files, i, gotOld, gotNext)
			}
		}
	}
}

func TestTLS_KeepsCAsThatTheProgramHasChanged(t *testing.T) {
	inFile, own := newSelfSigned(t), newSelfSigned(t)
	files := TLS{CAFile: writeText(t, filepath.Join(t.TempDir(), "ca.pem"), inFile.cert)}
	added, replaced := loadTLS(t, files), loadTLS(t, files)
	added.RootCAs.AppendCertsFromPEM([]byte(own.cert))
	replaced.RootCAs = own.pool
	if server := serveTLS(t, own, nil); !prober(t, server, added)() || !prober(t, server, replaced)() {
		t.Error("the program's CA is not trusted")
	}
	if prober(t, serveTLS(t, inFile, nil), replaced)() {
		t.Error("the replaced CA is trusted")
	}
}

func TestTLS_FollowsTheClientCertificate(t *testing.T) {
	server, old, next := newSelfSigned(t), newSelfSigned(t), newSelfSigned(t)
	dir := t.TempDir()
	files := TLS{
		CAFile:   writeText(t, filepath.Join(dir, "ca"), server.cert),
		CertFile: writeText(t, filepath.Join(dir, "cert"), old.cert), KeyFile: writeText(t, filepath.Join(dir, "key"), old.key),
	}
	conf := loadTLS(t, files)
	isOld, isNext := prober(t, serveTLS(t, server, old.pool), conf), prober(t, serveTLS(t, server, next.pool), conf)
	for i, step := range []struct {
		cert, key string
		renewed   bool
	}{
		{next.cert[:100], old.key, false},
		{next.cert, old.key, false},
		{next.cert, "", false},
		{next.cert, next.key, true},
	} {
		writeText(t, files.CertFile, step.cert)
		writeText(t, files.KeyFile, step.key)
		if gotOld, gotNext := isOld(), isNext(); gotOld == step.renewed || gotNext != step.renewed {
			t.Errorf("step %d: has the old certificate: %t, and the new one: %t", i, gotOld, gotNext)
		}
	}
}

// This transport serves proxies and copies between stores.
func TestTLS_TransportFollowsTheCAs(t *testing.T) {
	long.Skip(t)
	old, next := newSelfSigned(t), newSelfSigned(t)
	file, server := writeText(t, filepath.Join(t.TempDir(), "ca.pem"), old.cert), serveTLS(t, next, nil)
	c := &http.Client{Transport: tlsfiles.Transport(&http.Transport{TLSClientConfig: loadTLS(t, TLS{CAFile: file})})}
	if _, err := c.Head(server); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Fatalf("before the rotation: %v", err)
	}
	writeText(t, file, next.cert)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, err := c.Head(server); err != nil; _, err = c.Head(server) {
		if !retry.Sleep(ctx, minRetryDelay) {
			t.Fatal(err)
		}
	}
}

func TestCampaign_EndsIfTheClientHasNoCertificate(t *testing.T) {
	server := newSelfSigned(t)
	c, _ := New(Config{Addresses: []string{serveTLS(t, server, server.pool)}, TLS: &tls.Config{RootCAs: server.pool}})
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.Campaign(ctx, "k", "n", LockOptions{}, nil); !isMisconfigured(err) {
		t.Error(err)
	}
}
