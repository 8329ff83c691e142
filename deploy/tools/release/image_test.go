package main

import (
	"archive/tar"
	"crypto/x509"
	"io"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

func TestWriteImage_IncludesPublicCAs(t *testing.T) {
	r, path := release{version: "1.0.0"}, filepath.Join(t.TempDir(), "image.tar")
	if err := r.writeImage(path, "amd64", nil); err != nil {
		t.Fatal(err)
	}
	image, err := tarball.ImageFromPath(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	tree := mutate.Extract(image)
	defer tree.Close()
	for archive := tar.NewReader(tree); ; {
		h, err := archive.Next()
		if err != nil {
			t.Fatal("no authorities: ", err)
		}
		content, _ := io.ReadAll(archive)
		if h.Name == "etc/ssl/certs/ca-certificates.crt" && x509.NewCertPool().AppendCertsFromPEM(content) {
			return
		}
	}
}
