package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/transport"
)

// diskLost is the error with which a run ends whose disk has failed, or hangs for
// too long, when the node has another one to go on with.
type diskLost struct{ why error }

func (e *diskLost) Error() string { return "the disk of the data directory is lost: " + e.why.Error() }

func (e *diskLost) Unwrap() error { return e.why }

// onStandby is the configuration to start with: of a node that has gone over to its
// standby directory before, with that as the data directory. What the other directory
// holds is of a member that the cluster has replaced.
func onStandby(cfg Config, host Host) (Config, error) {
	if cfg.StandbyDir == "" {
		return cfg, nil
	}
	_, used, err := store.Inspect(cfg.StandbyDir)
	if err != nil {
		return cfg, fmt.Errorf("--standby-data-dir: %w", err)
	}
	if !used {
		return cfg, nil
	}
	newLogger(cfg, host, "").Warn("this node lives in its standby directory; to go back, move that away and empty the other one",
		"standby-data-dir", cfg.StandbyDir, "data-dir", cfg.DataDir)
	cfg.DataDir, cfg.BootstrapExpect = cfg.StandbyDir, 0
	return cfg, nil
}

// hasStandby reports whether there is a disk to go on with.
func (c *Config) hasStandby() bool { return c.StandbyDir != "" && c.DataDir != c.StandbyDir }

const (
	// diskLook is how often it is looked whether a disk is down.
	diskLook = 200 * time.Millisecond
	// closeLimit is how long each part may take to close whose disk is down.
	closeLimit = time.Second
	// abandonProofs is how many times in turn a majority of the voters must have shown that it
	// has its data before a node leaves its own.
	abandonProofs = 2
)

// dataKeptElsewhere is why the cluster may not have the data of a node that cannot start, nil if
// it has. The node asks as a stranger: who it is is on the disk.
func dataKeptElsewhere(host Host, rec *recovery) func(context.Context, Config) error {
	return func(ctx context.Context, cfg Config) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		id := store.NewIdentity(cfg.Node, cfg.Site)
		tr, err := openStranger(ctx, cfg, host, rec, id)
		if err != nil {
			return err
		}
		defer tr.Close()
		return node.DataKept(ctx, node.Config{Self: selfOf(cfg, id.ID), Join: cfg.Join}, tr)
	}
}

// OpenStranger takes a node port for who only asks members something, under an identity that belongs to no cluster. ctx
// ends when the port is closed.
func OpenStranger(ctx context.Context, cfg Config, id store.Identity) (*transport.Transport, error) {
	return openStranger(ctx, cfg, Host{Log: io.Discard}, &recovery{}, id)
}

func openStranger(ctx context.Context, cfg Config, host Host, rec *recovery, id store.Identity) (*transport.Transport, error) {
	a := &nodeInfo{identity: id, incarnation: rand.Text(), self: selfOf(cfg, id.ID)}
	r := &nodeRun{ctx: ctx, cfg: cfg, host: host, log: newLogger(cfg, host, ""), info: a, recovery: rec}
	if err := r.certify(); err != nil {
		return nil, err
	}
	return r.openTransport()
}

// diskBroken reports whether an error, of a start, is one that a disk gives which has
// failed.
func diskBroken(err error) bool {
	return slices.ContainsFunc([]error{syscall.EIO, syscall.EROFS, syscall.ENODEV, syscall.ENXIO}, func(of error) bool { return errors.Is(err, of) })
}

// startFailed is the error of a start that the disk made fail.
func startFailed(d *disk.Disk, cfg Config, err error) error {
	failure := d.Err()
	if failure == nil {
		return err
	}
	remedy := cmp.Or(disk.Remedy(failure), "check the disk and its free space")
	if errors.Is(failure, command.ErrDamaged) {
		remedy = "check the disk, move the directory away and let the node join anew"
	}
	return stepFailed{problem.Refuse(remedy, "the disk of %s fails: %w", cfg.DataDir, failure)}
}

// closeUnlessHung closes a part of the node. While the disk is down, the part is left behind
// after a while: what hangs there ends with the process, or the disk.
func closeUnlessHung(disk *disk.Disk, log hclog.Logger, what string, close func() error) error {
	done := make(chan error, 1)
	go func() { done <- close() }()
	began := time.Now()
	tick := time.NewTicker(diskLook)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			if disk != nil && disk.Err() != nil {
				return nil // it says again what the disk has said
			}
			return err
		case <-tick.C:
			if time.Since(began) > closeLimit && disk.Look().State.Down() {
				log.Warn("left behind, since the disk hangs", "part", what)
				return nil
			}
		}
	}
}
