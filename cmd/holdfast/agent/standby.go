package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/transport"
)

// diskLost ends a run whose disk has failed or is stalled for too long, if the node has a standby
// directory.
type diskLost struct{ why error }

func (e *diskLost) Error() string { return "the disk of the data directory is lost: " + e.why.Error() }

func (e *diskLost) Unwrap() error { return e.why }

// selectDataDir returns the configuration to start with. If the node has already switched to its
// standby directory, that directory becomes DataDir. The original directory then belongs to a
// member that the cluster has replaced.
func selectDataDir(cfg Config, host Host) (Config, error) {
	if cfg.StandbyDir == "" {
		return cfg, nil
	}
	_, used, err := datadir.Inspect(cfg.StandbyDir)
	switch _, broken := errors.AsType[*unusable](ifUnusable(err, false)); {
	case err == nil:
	case broken && cfg.Role == command.RoleLearner: // it must serve its data even so
		newLogger(cfg, host, "").Error("the standby directory cannot be used", "error", err)
		_, err = os.Lstat(filepath.Join(cfg.StandbyDir, datadir.IdentityFile))
		used = err == nil
	default:
		return cfg, fmt.Errorf("--standby-data-dir: %w", err)
	}
	if !used {
		return cfg, nil
	}
	newLogger(cfg, host, "").Warn("this node is using its standby directory; to switch back, move both directories away"+command.KeepDataDir,
		"standby-data-dir", cfg.StandbyDir, "data-dir", cfg.DataDir)
	cfg.DataDir, cfg.BootstrapExpect = cfg.StandbyDir, 0
	return cfg, nil
}

// hasStandby reports whether the node has a standby directory that is not in use yet.
func (c *Config) hasStandby() bool { return c.StandbyDir != "" && c.DataDir != c.StandbyDir }

const (
	// diskPollPeriod is how often the disk's health is checked.
	diskPollPeriod = 200 * time.Millisecond
	// closeLimit is the timeout for closing each component after the disk has failed.
	closeLimit = time.Second
	// abandonConfirmations is how many checks in a row must find that a majority of the voters has
	// the cluster's data, before this node abandons its local copy.
	abandonConfirmations = 2
)

// dataKeptElsewhere returns the recovery.dataKept function for a node that cannot start. The
// function queries the voters under a temporary identity, because the real one is on the failed
// disk.
func dataKeptElsewhere(host Host, rec *recovery) func(context.Context, Config) error {
	return func(ctx context.Context, cfg Config) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		id := datadir.NewIdentity(cfg.Node, cfg.Site)
		tr, err := openNonMember(ctx, cfg, host, rec, id)
		if err != nil {
			return err
		}
		defer tr.Close()
		return node.DataKept(ctx, node.Config{Self: selfOf(cfg, id.ID), Join: cfg.Join}, tr)
	}
}

// OpenNonMember opens a transport for querying members, under an identity that belongs to no
// cluster. The caller must cancel ctx when it closes the transport.
func OpenNonMember(ctx context.Context, cfg Config, id datadir.Identity) (*transport.Transport, error) {
	return openNonMember(ctx, cfg, Host{Log: io.Discard}, &recovery{}, id)
}

func openNonMember(ctx context.Context, cfg Config, host Host, rec *recovery, id datadir.Identity) (*transport.Transport, error) {
	a := &nodeInfo{identity: id, incarnation: rand.Text(), met: &rec.met, self: selfOf(cfg, id.ID)}
	r := &nodeRun{ctx: ctx, cfg: cfg, host: host, log: newLogger(cfg, host, ""), info: a, recovery: rec}
	if err := r.obtainCertificate(); err != nil {
		return nil, err
	}
	return r.openTransport()
}

// diskBroken reports whether a startup error indicates a failed disk.
func diskBroken(err error) bool {
	return slices.ContainsFunc([]error{syscall.EIO, syscall.EROFS, syscall.ENODEV, syscall.ENXIO}, func(of error) bool { return errors.Is(err, of) })
}

// startFailed returns the error to report for a failed start. If the disk has failed, the error
// names the disk failure as the cause. Otherwise it is err.
func startFailed(d *disk.Disk, cfg Config, err error) error {
	failure := d.Err()
	if failure == nil {
		return err
	}
	remedy := cmp.Or(disk.Remedy(failure), "check the disk and its free space")
	if errors.Is(failure, command.ErrCorrupt) {
		remedy = "check the disk, then move the data directory away to join as a new member" + command.KeepDataDir
	}
	return stepFailed{problem.New(remedy, "the disk of %s has failed: %w", cfg.DataDir, failure)}
}

// closeUnlessHung closes a component. While the disk is down, it gives up after closeLimit, and
// leaves the call blocked until the disk responds or the process exits.
func closeUnlessHung(disk *disk.Disk, log hclog.Logger, what string, close func() error) error {
	done := make(chan error, 1)
	go func() { done <- close() }()
	began := time.Now()
	tick := time.NewTicker(diskPollPeriod)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			if disk != nil && disk.Err() != nil {
				return nil // err would only repeat the disk's failure
			}
			return err
		case <-tick.C:
			if time.Since(began) > closeLimit && disk.Look().State.Down() {
				log.Warn("cannot close a component because the disk is stalled", "part", what)
				return nil
			}
		}
	}
}
