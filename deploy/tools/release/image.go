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

// publicAuthorities are Mozilla's in PEM, for S3 and other servers. They come from a module, since those of the machine
// would make each machine's image another. One that is trusted only in part is left out: PEM cannot say so.
func publicAuthorities() (all []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			all = append(all, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return all
}

// writeImage writes what the Dockerfile describes, for `docker load`. Docker itself would put the time of the build in.
func (r *release) writeImage(to, goarch string, program []byte) error {
	content, err := files{
		{name: "bin", mode: fs.ModeDir | 0o755},
		{name: "bin/holdfast", mode: 0o755, content: program},
		{name: "data", mode: fs.ModeDir | 0o755, owner: nonRoot},
		{name: "tmp", mode: fs.ModeDir | 0o755, owner: nonRoot},
		{name: "etc", mode: fs.ModeDir | 0o755},
		{name: "etc/ssl", mode: fs.ModeDir | 0o755},
		{name: "etc/ssl/certs", mode: fs.ModeDir | 0o755},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: publicAuthorities()},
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
			Env:          []string{"PATH=/bin", "HOLDFAST_DATA_DIR=/data", "HOLDFAST_HTTP=0.0.0.0:8500", "HOLDFAST_RAFT=0.0.0.0:8300"},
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
