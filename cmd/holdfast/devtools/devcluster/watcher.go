package devcluster

import (
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// observation is the result of one status request to a node.
type observation struct {
	// err is nil if the node responded.
	err    error
	status command.ReplicaStatus
}

// maxFailedPolls is the number of consecutive failed polls after which a node is reported as
// unresponsive.
const maxFailedPolls = 4

// maxCutOffPolls is the number of polls after which a newly started learner or edge is reported as
// having no contact with a leader.
const maxCutOffPolls = 8

// watcher turns the polled status of the nodes into events for the user. It is not safe for
// concurrent use.
type watcher struct {
	leader   string    // the current leader, or "" if none is known
	former   string    // the most recent leader
	leftAt   time.Time // when leader became ""
	nodes    map[string]*watched
	siteOf   map[string]string
	announce func(format string, args ...any)
}

// watched summarizes the recent polls of one node.
type watched struct {
	observation
	failedPolls int
	silent      bool // it has been reported as unresponsive
	hadContact  bool // its process has had contact with a leader
	cutOffPolls int  // consecutive polls that showed it cut off
	cutOff      bool // the node was reported as cut off, and has not caught up since
}

func newWatcher(layout []Node, announce func(string, ...any)) *watcher {
	w := &watcher{nodes: map[string]*watched{}, siteOf: map[string]string{}, announce: announce}
	for _, n := range layout {
		w.nodes[n.Name] = &watched{}
		w.siteOf[n.Name] = n.Site
	}
	return w
}

// observe processes one poll of a running node.
func (w *watcher) observe(node string, s observation, now time.Time) {
	n := w.nodes[node]
	before := n.observation
	if s.err != nil {
		n.failedPolls++
		if n.failedPolls == maxFailedPolls && before.status.Running {
			n.silent = true
			w.announce("%s is not responding: %v", node, s.err)
			w.leaderLost(node, now)
		}
		return
	}
	if n.silent {
		w.announce("%s is responding again", node)
	}
	n.observation, n.failedPolls, n.silent = s, 0, false
	n.status.Running = true

	leads, led := s.status.Mode == "leader", before.status.Mode == "leader"
	switch {
	case leads && !led && w.leader != node:
		w.leaderElected(node, now)
	case led && !leads:
		w.leaderLost(node, now)
	}

	is := s.status.Status
	if is == command.ReplicaFailed && before.status.Status != command.ReplicaFailed {
		w.announce("%s has failed and no longer votes or leads; see its log for the reason", node)
	}
	if is == command.ReplicaFenced && before.status.Status != command.ReplicaFenced {
		w.announce("%s is fenced because another site was promoted, and no longer votes or leads", node)
	}
	if up := upstreamOf(s.status); up != "" && up != upstreamOf(before.status) {
		w.announce("%s (%s) follows %s", node, w.siteOf[node], up)
	}
	if s.status.Mode == "learner" || s.status.Mode == "edge" {
		w.observeReplica(node, n, is, before.status.LastCatchUp)
	}
}

// upstreamOf returns the name of the node that an edge follows, or "".
func upstreamOf(s command.ReplicaStatus) string {
	if s.Edge == nil || len(s.Edge.Path) == 0 {
		return ""
	}
	return s.Edge.Path[0]
}

// observeReplica processes the replica status of a learner or an edge.
func (w *watcher) observeReplica(node string, n *watched, is string, lastBefore command.CatchUp) {
	site := w.siteOf[node]
	switch is {
	case command.ReplicaCutOff:
		n.cutOffPolls++
		switch {
		case n.cutOff:
		case n.hadContact:
			w.announce("%s (%s) is cut off, and keeps serving reads from its replica", node, site)
			n.cutOff = true
		case n.cutOffPolls >= maxCutOffPolls:
			w.announce("%s (%s) started without contact to a leader, and serves reads from its replica", node, site)
			n.cutOff = true
		}
	case command.ReplicaCatchingUp:
		if n.cutOff && n.cutOffPolls > 0 {
			w.announce("%s (%s) has reconnected, and is catching up", node, site)
		}
		n.hadContact, n.cutOffPolls = true, 0
	case command.ReplicaCaughtUp:
		if n.cutOff {
			w.announce("%s (%s) is in sync again%s", node, site, caughtUp(n.status.LastCatchUp, lastBefore))
		}
		n.hadContact, n.cutOff, n.cutOffPolls = true, false, 0
	}
}

// caughtUp describes how a replica caught up, or returns "" if there was no new catch-up.
func caughtUp(now, before command.CatchUp) string {
	if now.Kind == "" || now == before {
		return ""
	}
	return fmt.Sprintf(", by %s: %s, %s", now.Kind, units.Plural(now.Records, "record"), units.Bytes(now.Bytes))
}

// exited resets the state of a node whose process has exited.
func (w *watcher) exited(node string, now time.Time) {
	w.nodes[node] = &watched{}
	w.leaderLost(node, now)
}

func (w *watcher) leaderElected(node string, now time.Time) {
	switch {
	case w.former == "":
		w.announce("%s is the leader", node)
	case w.leader != "":
		w.announce("%s is the leader, taking over from %s", node, w.leader)
	default:
		w.announce("%s is the leader, %s after %s was lost", node, units.Span(now.Sub(w.leftAt)), w.former)
	}
	w.leader, w.former = node, node
}

func (w *watcher) leaderLost(node string, now time.Time) {
	if w.leader == node {
		w.leader, w.leftAt = "", now
	}
}

// allReady reports whether every node has been seen in contact with a leader.
func (w *watcher) allReady() bool {
	for _, n := range w.nodes {
		if s := n.status.Status; !n.status.Running || s == command.ReplicaStarting || s == command.ReplicaCutOff {
			return false
		}
	}
	return w.leader != ""
}

// state describes a node's role or condition in a few words.
func (w *watcher) state(node string) string {
	switch n := w.nodes[node]; {
	case n.silent:
		return "does not answer"
	case !n.status.Running:
		return "starting"
	case n.status.Mode == "leader":
		return "leader"
	default:
		return n.status.Status
	}
}
