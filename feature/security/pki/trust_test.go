package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseTrust_RejectsUnreadableBlocks(t *testing.T) {
	a, err := NewAuthority(NewSecret())
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1)}, a.Cert, a.key)
	if err != nil {
		t.Fatal(err)
	}
	ca, crl := EncodeCertificates([]*x509.Certificate{a.Cert}), pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
	if _, err := ParseTrust(slices.Concat([]byte("# -----BEGIN of our CA\n-------\n"), ca, []byte("Issuer: us\n"), crl, []byte("# end\n"))); err != nil {
		t.Errorf("a bundle with comments: %v", err)
	}
	for _, block := range [][]byte{ca, crl} {
		for n := 1; n < len(block)-1; n++ {
			if _, err := ParseTrust(slices.Concat(ca, block[:n])); err == nil {
				t.Fatalf("accepted a bundle that ends with %q", block[:n])
			}
		}
		for name, broken := range map[string][]byte{
			"no end":       slices.Concat(block[:100], []byte("\n")),
			"no beginning": block[100:],
			"bad base64":   slices.Concat(block[:50], []byte("!"), block[50:]),
			"indented":     bytes.ReplaceAll(block, []byte("-----BEGIN"), []byte(" -----BEGIN")),
		} {
			if _, err := ParseTrust(slices.Concat(ca, broken, ca)); err == nil {
				t.Errorf("accepted a block with the fault %q", name)
			}
		}
	}
}

func TestVerifyByFingerprint_NamesRotationAsACause(t *testing.T) {
	if err := verifyByFingerprint("removed CA", nil, time.Now()); err == nil || !strings.Contains(err.Error(), "secret was replaced") {
		t.Errorf("got %v", err)
	}
}
