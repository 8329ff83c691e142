package client

import (
	"encoding/pem"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

func TestTLSConfig_SkipsEntriesWithoutCertificates(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	dir := t.TempDir()
	err := errors.Join(os.Mkdir(filepath.Join(dir, "..data"), 0o700), os.Symlink("missing", filepath.Join(dir, "link")), os.WriteFile(filepath.Join(dir, "README"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := (TLS{CAPath: dir}).Config(); err == nil {
		t.Error("a directory without certificates was accepted")
	}
	if err := os.WriteFile(filepath.Join(dir, "ca.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (TLS{CAPath: dir}).Config(); err != nil {
		t.Error(err)
	}
}
