package agentcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
)

// statusPeriod is the interval between status updates to systemd, unless its watchdog needs a
// shorter one.
const statusPeriod = 5 * time.Second

// notifier reports the node's status to a container's health check, and to systemd; see sd_notify(3).
//
// For systemd, a node counts as started once it serves requests, with or without a leader, because the first
// voter must not wait for the second one to be installed. So does a node that responds only with
// the reason why it cannot start yet, or the host's boot would wait for a voter. The watchdog
// is fed as long as the node
// can report its status, healthy or not. A restart would bring back neither a quorum nor a disk,
// and would interrupt stale reads.
type notifier struct {
	ctx    context.Context                              // cancelled when the process should stop
	status atomic.Pointer[func() nodestatus.NodeStatus] // nil while the node starts or restarts
	delay  atomic.Pointer[string]                       // why the start is delayed; nil if it is not
	isEdge bool
}

// notify sends lines to systemd. It ignores errors, because systemd handles a silent service
// itself.
func notify(lines ...string) { _, _ = daemon.SdNotify(false, strings.Join(lines, "\n")) }

// serving implements agent.Host.Serving.
func (n *notifier) serving(status func() nodestatus.NodeStatus) (ended func()) {
	n.status.Store(&status)
	n.delay.Store(nil)
	notify(daemon.SdNotifyReady, n.statusLine())
	return func() {
		n.status.Store(nil)
		if n.ctx.Err() != nil {
			notify(daemon.SdNotifyStopping)
		}
	}
}

// waiting implements agent.Host.Waiting.
func (n *notifier) waiting(reason string) {
	if last := n.delay.Swap(&reason); last == nil || *last != reason {
		notify(daemon.SdNotifyReady, n.statusLine())
	}
}

// readiness returns the same result as /readyz.
func (n *notifier) readiness() cliutil.Readiness {
	if n.ctx.Err() != nil {
		return cliutil.Readiness{Reason: "stopping"}
	}
	if status := n.status.Load(); status != nil {
		s := (*status)()
		return cliutil.Readiness{Ready: s.Ready, Reason: s.NotReadyBecause}
	}
	if reason := n.delay.Load(); reason != nil {
		return cliutil.Readiness{Reason: *reason}
	}
	return cliutil.Readiness{Reason: "starting"}
}

func (n *notifier) statusLine() string {
	status := n.status.Load()
	if status == nil {
		if reason := n.delay.Load(); reason != nil {
			return "STATUS=not ready: " + cliutil.Printable(*reason)
		}
		return "STATUS=starting"
	}
	s := (*status)()
	if !s.Ready {
		return "STATUS=not ready: " + cliutil.Printable(s.NotReadyBecause)
	}
	if n.isEdge {
		s.State = "edge"
	}
	return fmt.Sprintf("STATUS=%s at revision %d; leader: %s", strings.ToLower(s.State), s.Revision, cmp.Or(s.Leader, "none"))
}

// run feeds the watchdog until n.ctx is cancelled.
func (n *notifier) run() {
	period := statusPeriod
	if limit, _ := daemon.SdWatchdogEnabled(false); limit > 0 {
		period = min(period, limit/3)
	}
	retry.Every(n.ctx, period, func() { notify(daemon.SdNotifyWatchdog, n.statusLine()) })
}

// exitPermanent is the unit's RestartPreventExitStatus.
const exitPermanent = 78

// ReportFailure tells systemd why the agent exits, and returns the error to exit with.
func ReportFailure(err error) error {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return err
	}
	err = disk.ExplainSandbox(err)
	notify("STATUS=" + cliutil.Explain(err))
	dir, ofDir := errors.AsType[*datadir.Error](err)
	if (ofDir && dir.Permanent) || errors.Is(err, command.ErrRemoved) || errors.As(err, new(node.CopyError)) {
		return cliutil.WithStatus(exitPermanent, err)
	}
	return err
}
