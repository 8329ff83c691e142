package agent

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/feature/security/tlsnet"
)

// newTestCertificate returns a certificate signed by parent, or a CA if parent is nil.
func newTestCertificate(t *testing.T, parent *tls.Certificate, lifetime time.Duration) tls.Certificate {
	t.Helper()
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: rand.Text()}, NotBefore: time.Now(), NotAfter: time.Now().Add(lifetime)}
	if parent == nil {
		template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
		parent = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Leaf, key.Public(), parent.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf, _ := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func TestClientConn_ClosesWhenTheCertificateBecomesInvalid(t *testing.T) {
	for _, cause := range []string{"none", "expired", "revoked", "CA removed"} {
		synctest.Test(t, func(t *testing.T) {
			ca := newTestCertificate(t, nil, 24*time.Hour)
			own := newTestCertificate(t, &ca, time.Minute)
			file, bundle := filepath.Join(t.TempDir(), "ca.pem"), pki.EncodeCertificates([]*x509.Certificate{ca.Leaf})
			write := func(b []byte) {
				if err := os.WriteFile(file, b, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			write(bundle)
			var clients tlsnet.ClientCAs
			conf := &tls.Config{Certificates: []tls.Certificate{ca}, SessionTicketsDisabled: true}
			clients.Require(t.Context(), conf, file, func(*x509.Certificate) error { return nil }, hclog.NewNullLogger())
			near, far := net.Pipe()
			defer near.Close()
			go func() { _, _ = io.Copy(io.Discard, &clientConn{Conn: tls.Server(far, conf), clients: &clients}) }()
			client := tls.Client(near, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{own}})
			if _, err := client.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			switch cause {
			case "expired":
				<-time.After(time.Minute) // virtual time
			case "revoked":
				list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
					Number: big.NewInt(1), RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: own.Leaf.SerialNumber, RevocationTime: time.Now()}},
				}, ca.Leaf, ca.PrivateKey.(*ecdsa.PrivateKey))
				if err != nil {
					t.Fatal(err)
				}
				write(append(bundle, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list})...))
			case "CA removed":
				write(pki.EncodeCertificates([]*x509.Certificate{newTestCertificate(t, nil, time.Hour).Leaf}))
			}
			<-time.After(3 * tlsnet.RecheckPeriod)
			if _, err := client.Write([]byte("x")); (err == nil) != (cause == "none") {
				t.Errorf("cause %s: writing to the connection: %v", cause, err)
			}
		})
	}
}

func TestClientConn_ExplainsPlainHTTP(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		_, _ = io.Copy(io.Discard, &clientConn{Conn: tls.Server(far, &tls.Config{}), clients: &tlsnet.ClientCAs{}})
		_ = far.Close()
	}()
	go func() { _, _ = io.WriteString(near, "GET / HTTP/1.1\r\nHost: n1\r\n\r\n") }()
	if line, err := bufio.NewReader(near).ReadString('\n'); !strings.Contains(line, " 400 ") {
		t.Errorf("response is %q, %v", line, err)
	}
}
