package journal

import (
	"cmp"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestAWSProfile_RunsCredentialProcess(t *testing.T) {
	dir := t.TempDir()
	program, config := filepath.Join(dir, "get key"), filepath.Join(dir, "config")
	t.Setenv("AWS_CONFIG_FILE", config)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "absent"))
	process := "credential_process = \"" + program + "\""
	if err := cmp.Or(
		os.WriteFile(program, []byte("#!/bin/sh\n"+`echo "{\"AccessKeyId\": \"id$1\", \"SecretAccessKey\": \"s\"}"`), 0o700),
		os.WriteFile(config, []byte("[profile bare]\n"+process+"\n[profile quoted]\n"+process+" 'a b'\n"+
			"[profile static]\n"+process+"\naws_access_key_id = own\naws_secret_access_key = s\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"bare": "id", "quoted": "ida b", "static": "own"} {
		if v, err := newAWSProfile(name).Retrieve(); err != nil || v.AccessKeyID != want {
			t.Errorf("%s: got %q, %v, want %q", name, v.AccessKeyID, err, want)
		}
	}
}

func TestAWSProfile_KeepsCredentialsUntilExpiredOrRejected(t *testing.T) {
	for _, c := range []struct {
		expiration   string
		status, runs int
	}{
		{"", http.StatusNotFound, 1},
		{"", http.StatusForbidden, 3},
		{"", http.StatusBadRequest, 3},
		{`, "Expiration": "2200-01-01T00:00:00Z"`, http.StatusNotFound, 1},
		{`, "Expiration": "2000-01-01T00:00:00Z"`, http.StatusNotFound, 3},
	} {
		t.Chdir(t.TempDir())
		t.Setenv("AWS_CONFIG_FILE", "config")
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", "absent")
		if err := cmp.Or(
			os.WriteFile("get-key", []byte(`printf x >> runs; echo '{"AccessKeyId": "id", "SecretAccessKey": "s"`+c.expiration+`}'`), 0o600),
			os.WriteFile("config", []byte("[profile p]\ncredential_process = sh get-key\n"), 0o600),
		); err != nil {
			t.Fatal(err)
		}
		b := &bucket{credentials: credentials.New(newAWSProfile("p"))}
		for range 3 {
			if _, err := b.credentials.GetWithContext(nil); err != nil {
				t.Fatal(err)
			}
			_ = b.wrapError("read", minio.ErrorResponse{StatusCode: c.status})
		}
		if runs, _ := os.ReadFile("runs"); len(runs) != c.runs {
			t.Errorf("%+v: the process ran %d times for 3 requests", c, len(runs))
		}
	}
}

func TestBucket_TrustsTheAWSCABundle(t *testing.T) {
	long.Skip(t)
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	t.Chdir(t.TempDir())
	t.Setenv("AWS_CONFIG_FILE", "config")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", "absent")
	if err := cmp.Or(
		os.WriteFile("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600),
		os.WriteFile("config", []byte("[profile p]\nca_bundle = ca.pem\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		bundle, profile string
		trusted         bool
	}{{"ca.pem", "", true}, {"", "p", true}, {"", "", false}, {"absent", "p", false}, {"config", "", false}} {
		t.Setenv("AWS_CA_BUNDLE", c.bundle)
		t.Setenv("AWS_PROFILE", c.profile)
		store, err := Locate("s3://backups/j?region=here&endpoint=" + server.URL)
		if err != nil {
			t.Fatal(err)
		}
		_, err = store.Get(t.Context(), "file")
		if errors.Is(err, fs.ErrNotExist) != c.trusted || errors.As(err, new(*tls.CertificateVerificationError)) == c.trusted {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
