package cli

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/devtools/bench"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// benchByClient runs a benchmark through the target's Go client.
func benchByClient(ctx context.Context, f *cliutil.Conn, cfg bench.Config) (*bench.Result, error) {
	switch cfg.Target {
	case bench.Holdfast:
		c, err := f.Open()
		if err != nil {
			return nil, err
		}
		defer c.Close()
		cfg.Library = benchClient{c}
		return bench.Run(ctx, cfg)
	case bench.Etcd:
		if cfg.TLS != nil || cfg.Token != "" {
			return nil, problem.New("remove the TLS and token flags, or remove --client", "--client does not support TLS or tokens for etcd")
		}
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		program, err := exec.LookPath(filepath.Join(filepath.Dir(self), "peers", "etcdclient"))
		if err != nil {
			return nil, problem.New("build it with make peers", "--client needs the etcdclient helper for etcd: %v", err)
		}
		return bench.RunIn(exec.CommandContext(ctx, program), cfg)
	}
	return nil, problem.New("remove --client", "--client only supports the targets holdfast and etcd")
}

// benchClient adapts Holdfast's Go client to bench.Library.
type benchClient struct{ *client.Client }

// Put implements bench.Library.
func (c benchClient) Put(ctx context.Context, key string, value []byte) error {
	_, _, err := c.Client.Put(ctx, key, value)
	if errors.Is(err, command.ErrOutcomeUnknown) {
		err = errors.Join(err, bench.ErrOutcomeUnknown)
	}
	return err
}

// Get implements bench.Library.
func (c benchClient) Get(ctx context.Context, op bench.Op, key string) error {
	var mode []client.ReadOption
	switch op {
	case bench.Stale:
		mode = append(mode, client.Stale())
	case bench.Consistent:
		mode = append(mode, client.Consistent())
	}
	_, _, err := c.Client.Get(ctx, key, mode...)
	return err
}
