package client

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

// Some editors write a byte order mark, which would make the PEM decoder skip the first
// certificate.
func TestTLSConfig_AcceptsCAFileWithByteOrderMark(t *testing.T) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	for how, mark := range map[string]string{"plain": "", "with a byte-order mark": "\ufeff"} {
		file := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(file, append([]byte(mark), authority...), 0o600); err != nil {
			t.Fatal(err)
		}
		if c, err := (TLS{CAFile: file}).Config(); err != nil || c.RootCAs == nil {
			t.Errorf("%s: %v", how, err)
		}
	}
}
