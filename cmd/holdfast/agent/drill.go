package agent

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/restore"
)

// readyTimeout is how long TryRestored waits for a voter that has opened its data.
const readyTimeout = time.Minute

// TryRestored runs the voter of a restored data directory until it is ready, which includes committing an entry as the
// leader. The voter opens no port, and cannot connect to other nodes.
func TryRestored(ctx context.Context, dir restore.Target, restored restore.RestoredDir) error {
	cfg := DefaultConfig(command.RoleVoter)
	cfg.Node, cfg.Site, cfg.Home, cfg.DataDir, cfg.Datacenter = dir.Node, dir.Site, true, dir.Dir, restored.NewCluster.Datacenter
	cfg.SetAddresses("127.0.0.1:8500", "127.0.0.1:8300")
	cfg.TLS = TLS{Mode: TLSAuto, Secret: pki.NewSecret()}
	cfg.Disk, cfg.ScrubPeriod = disk.Limits{Stall: readyTimeout, Slow: readyTimeout, Reserve: 2 << 20}, 0
	running, stop := context.WithCancel(ctx)
	defer stop()
	result := make(chan error, 1)
	err := Run(running, cfg, Host{
		Log:    io.Discard,
		Listen: func(string) (net.Listener, error) { return newClosedPort(), nil },
		Dial:   func(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
		Serving: func(status func() nodestatus.NodeStatus) func() {
			defer stop()
			for began := time.Now(); !status().Ready; {
				if time.Since(began) > readyTimeout || !retry.Sleep(ctx, 20*time.Millisecond) {
					result <- command.ErrNotReady.With("%s", status().NotReadyBecause)
					break
				}
			}
			return func() {}
		},
	})
	close(result)
	return cmp.Or(context.Cause(ctx), err, <-result)
}

// closedPort is a listener to which nothing can connect.
type closedPort struct {
	open  context.Context
	close context.CancelFunc
}

func newClosedPort() closedPort {
	open, close := context.WithCancel(context.Background())
	return closedPort{open, close}
}

func (p closedPort) Accept() (net.Conn, error) { <-p.open.Done(); return nil, net.ErrClosed }
func (p closedPort) Close() error              { p.close(); return nil }
func (p closedPort) Addr() net.Addr            { return &net.TCPAddr{} }
