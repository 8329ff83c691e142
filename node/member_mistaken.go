package node

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A voter that lacks its data directory, or has a restored one, starts a second cluster at the address of the
// first. Only the calls of the first cluster's nodes reveal that mistake.

// mistakeWindow is how long a cluster counts as new. A leader tries to reach a missing member once a
// second. The limit keeps another cluster from stopping one that is in use.
const mistakeWindow = 5 * time.Minute

// justFormed reports whether this node has helped to form an empty cluster within mistakeWindow.
func (jn *joiner) justFormed() bool {
	jn.forming.Lock()
	defer jn.forming.Unlock()
	return time.Since(jn.forming.at) < mistakeWindow
}

// mistaken implements [Node.Mistaken].
func (jn *joiner) mistaken(by command.Hello, want string) {
	name := jn.cfg.Self.Name
	sameName := len(want) == len(jn.id) && strings.HasPrefix(want, name+"-")
	switch {
	case !sameName || len(jn.cluster.servers()) != 1 || !jn.cluster.isVoter():
	case jn.cfg.BootstrapExpect == 1 && jn.justFormed():
		jn.fence.markOutdated(command.Outdated{Ahead: true, Why: fmt.Sprintf(
			"%s has formed an empty cluster, although it is a member of the running cluster %s; replace --bootstrap-expect with --join %s",
			name, by.ClusterID, by.RaftAddr)})
	case by.Leads && time.Since(jn.started) < mistakeWindow:
		jn.fence.halt(fmt.Sprintf("%s runs a cluster of its own, but is a member of cluster %s, which %s still leads", name, command.ShortID(by.ClusterID), by.Name),
			fmt.Sprintf("to return to that cluster, move the data directory away and restart with --join %s; to replace it, stop its nodes and restart this one", by.RaftAddr))
	}
}

// watchPredecessor halts a voter with Config.Strict if a node of another cluster calls while this cluster is new, or
// has never had a key. A cluster into which another has been restored expects such calls.
func (jn *joiner) watchPredecessor() {
	for jn.cfg.Strict && jn.cfg.BootstrapExpect > 0 && retry.Sleep(jn.ctx, jn.beat()) {
		// Only an established leader is certain to have applied all keys.
		current := jn.cluster.tenure() != nil
		view, err := jn.state.View()
		if err != nil {
			continue
		}
		revision, used := view.Revision(), view.KVRevision() > 0
		view.Close()
		if revision >= command.MinJump || used && !jn.justFormed() {
			return
		}
		if foreign := jn.transport.ForeignNodes(); len(foreign) > 0 && (current || jn.justFormed()) {
			jn.fence.halt(fmt.Sprintf("%s has formed an empty cluster, but %v expects cluster %s here", jn.cfg.Self.Name, foreign[0], command.ShortID(foreign[0].ClusterID)),
				"check that the data directory is mounted, or rebuild it with holdfast restore --data-dir; to start over, stop the old nodes or use --strict=false, and restart this node")
			return
		}
	}
}
