package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/holdfast-db/holdfast/command"
)

// statusPeriod is how often systemd hears of the node, unless its watchdog wants more.
const statusPeriod = 5 * time.Second

// notifier tells systemd how the node is: sd_notify(3).
//
// A node has started when it answers, with or without a leader: the first voter must not wait for the second one to be
// installed. And the watchdog is fed while the node can say how it is, well or not: a restart brings back neither a
// majority nor a disk, and would end the stale reads.
type notifier struct {
	ctx    context.Context                           // ends when the process is to stop
	status atomic.Pointer[func() command.NodeStatus] // nil while the node starts, in this process again too
}

// notify drops errors: systemd deals with a service that it does not hear from.
func notify(lines ...string) { _, _ = daemon.SdNotify(false, strings.Join(lines, "\n")) }

// serving is agent.Host.Serving.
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
		return "STATUS=not ready: " + printable(s.NotReadyBecause)
	}
	return fmt.Sprintf("STATUS=%s at revision %d; leader: %s", strings.ToLower(s.State), s.Revision, cmp.Or(s.Leader, "none"))
}

// run feeds the watchdog until the process is to stop.
func (n *notifier) run() {
	period := statusPeriod
	if limit, _ := daemon.SdWatchdogEnabled(false); limit > 0 {
		period = min(period, limit/3)
	}
	for {
		select {
		case <-time.After(period):
			notify(daemon.SdNotifyWatchdog, n.statusLine())
		case <-n.ctx.Done():
			return
		}
	}
}
