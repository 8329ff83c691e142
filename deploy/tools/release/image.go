package main

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const nonRoot = 65532

// publicCAs returns Mozilla's root certificates in PEM, for connections to S3 and other servers.
// They come from a Go module, because the build machine's own would make the image unreproducible.
// Roots with constraints are omitted, since PEM cannot express those.
func publicCAs() (all []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}

// writeImage writes the image that the Dockerfile describes, in the format of `docker load`. It
// does not use Docker, which would embed the build time.
func (r *release) writeImage(to, goarch string, program []byte) error {
	content, err := files{
		{name: "bin", mode: fs.ModeDir | 0o755},
		{name: "bin/holdfast", mode: 0o755, content: program},
		{name: "data", mode: fs.ModeDir | 0o755, owner: nonRoot},
		{name: "tmp", mode: fs.ModeDir | 0o755, owner: nonRoot},
		{name: "etc", mode: fs.ModeDir | 0o755},
		{name: "etc/ssl", mode: fs.ModeDir | 0o755},
		{name: "etc/ssl/certs", mode: fs.ModeDir | 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: publicCAs()},
	}.tarGzip("", r.date)
	if err != nil {
		return err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil })
	if err != nil {
		return err
	}

	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: goarch, Created: v1.Time{Time: r.date}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/bin/holdfast"}, Cmd: []string{"agent"}, User: fmt.Sprintf("%d:%[1]d", nonRoot), StopSignal: "SIGTERM",
			Env:          []string{"PATH=/bin", "HOLDFAST_DEFAULT_DATA_DIR=/data", "HOLDFAST_CONTAINER=1"},
			ExposedPorts: map[string]struct{}{"8500/tcp": {}, "8300/tcp": {}},
			Volumes:      map[string]struct{}{"/data": {}},
			Healthcheck: &v1.HealthConfig{
				Test:     []string{"CMD", "/bin/holdfast", "status", "--ready"},
				Interval: 2 * time.Second, Timeout: 3 * time.Second, StartPeriod: 20 * time.Second, Retries: 5,
			},
			Labels: map[string]string{"org.opencontainers.image.version": r.version, "org.opencontainers.image.revision": r.commit},
		},
	})
	if err != nil {
		return err
	}
	if image, err = mutate.AppendLayers(image, layer); err != nil {
		return err
	}

	tag, err := name.NewTag("holdfast:" + strings.ReplaceAll(r.version, "+", "_"))
	if err != nil {
		return err
	}
	return tarball.WriteToFile(to, tag, image)
}
