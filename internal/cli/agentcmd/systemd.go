package agentcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// statusPeriod is the interval between status updates to systemd, unless its watchdog needs a
// shorter one.
const statusPeriod = 5 * time.Second

// notifier reports the node's status to systemd; see sd_notify(3).
//
// A node counts as started once it serves requests, with or without a leader, because the first
// voter must not wait for the second one to be installed. The watchdog is fed as long as the node
// can report its status, healthy or not. A restart would bring back neither a quorum nor a disk,
// and would interrupt stale reads.
type notifier struct {
	ctx    context.Context                           // cancelled when the process should stop
	status atomic.Pointer[func() command.NodeStatus] // nil while the node starts or restarts
}

// notify sends lines to systemd. It ignores errors, because systemd handles a silent service
// itself.
func notify(lines ...string) { _, _ = daemon.SdNotify(false, strings.Join(lines, "\n")) }

// serving implements agent.Host.Serving.
func (n *notifier) serving(status func() command.NodeStatus) (ended func()) {
	n.status.Store(&status)
	notify(daemon.SdNotifyReady, n.statusLine())
	return func() {
		n.status.Store(nil)
		if n.ctx.Err() != nil {
			notify(daemon.SdNotifyStopping)
		}
	}
}

func (n *notifier) statusLine() string {
	status := n.status.Load()
	if status == nil {
		return "STATUS=starting"
	}
	s := (*status)()
	if !s.Ready {
		return "STATUS=not ready: " + cliutil.Printable(s.NotReadyBecause)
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
