package node

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A voter that lacks its data directory, or has a restored one, starts a second cluster at the address of the
// first. Only the calls of the first cluster's nodes reveal that mistake.

// mistakeWindow is how long a cluster counts as new. A leader tries to reach a missing member once a
// second. The limit keeps another cluster from stopping one that is in use.
const mistakeWindow = 5 * time.Minute

// A voter with Config.Strict listens for such calls for predecessorWait before it forms a cluster. A call then prevents
// that for predecessorMemory, which exceeds the longest pause between two calls.
const (
	predecessorWait   = 3 * time.Second
	predecessorMemory = 90 * time.Second
)

const predecessorRemedy = "check that the data directory is mounted, or rebuild it with holdfast restore --data-dir; to start over, restart with --strict=false"

// predecessorCall is a call from a node of the cluster that this node's address used to belong to.
type predecessorCall struct {
	text string
	at   time.Time
}

// justFormed reports whether this node has helped to form an empty cluster within mistakeWindow.
func (jn *joiner) justFormed() bool {
	jn.forming.Lock()
	defer jn.forming.Unlock()
	return time.Since(jn.forming.at) < mistakeWindow
}

// mistaken implements [Node.Mistaken].
func (jn *joiner) mistaken(by command.Hello, want string, votes bool) {
	name := jn.cfg.Self.Name
	if by.ClusterID == "" || len(want) != len(jn.id) || !strings.HasPrefix(want, name+"-") {
		return
	}
	call := &predecessorCall{fmt.Sprintf("%.64s at %.64s knows %s as a member of cluster %s", by.Name, by.Site, name, command.ShortID(by.ClusterID)), time.Now()}
	jn.predecessor.Store(call)
	switch alone := len(jn.cluster.servers()) == 1 && jn.cluster.isVoter(); {
	case votes && alone && jn.cfg.BootstrapExpect == 1 && jn.justFormed():
		jn.fence.markOutdated(command.Outdated{Ahead: true, Why: fmt.Sprintf(
			"%s has formed an empty cluster, although it is a member of the running cluster %s; replace --bootstrap-expect with --join %s",
			name, by.ClusterID, by.RaftAddr)})
	case votes && alone && by.Leads && time.Since(jn.started) < mistakeWindow:
		jn.fence.halt(fmt.Sprintf("%s runs a cluster of its own, but is a member of cluster %s, which %s still leads", name, command.ShortID(by.ClusterID), by.Name),
			fmt.Sprintf("to return to that cluster, move the data directory away and restart with --join %s; to replace it, stop its nodes and restart this one", by.RaftAddr))
	case jn.cfg.Strict && jn.fence.fencedOff() == nil && jn.isUnproven():
		if err := jn.identity.SetPredecessor(call.text); err != nil {
			jn.log.Error("cannot record why this node stops, so it will serve again after a restart", "error", err)
		}
		jn.haltForPredecessor(call.text)
	}
}

// isUnproven reports whether this node's cluster was formed empty, and is new or has never had a key. A cluster into
// which another has been restored has high revisions, and expects the calls of old nodes.
func (jn *joiner) isUnproven() bool {
	isNew, leads := jn.justFormed(), jn.cluster.tenure() != nil // only a leader is certain to have applied all keys
	view, err := jn.state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	return view.Revision() < command.MinJump && (isNew || leads && view.KVRevision() == 0)
}

func (jn *joiner) haltForPredecessor(call string) {
	jn.fence.halt("this node has formed a new cluster, but "+call+"; writes and locks since then exist only in the new one", predecessorRemedy)
}

// recallPredecessor runs at startup. It repeats an earlier halt, unless the operator has overruled it.
func (jn *joiner) recallPredecessor() error {
	switch call := jn.identity.Predecessor(); {
	case call == "":
	case jn.cfg.Strict:
		jn.haltForPredecessor(call)
	default:
		return jn.identity.SetPredecessor("")
	}
	return nil
}

// checkNoPredecessor returns the reason why this node must not help to form a cluster yet, or nil.
func (jn *joiner) checkNoPredecessor() error {
	switch call := jn.predecessor.Load(); {
	case !jn.cfg.Strict:
	case call != nil && time.Since(call.at) < predecessorMemory:
		return fmt.Errorf("%s has no data and forms no cluster, because %s; if that cluster runs, use --join; otherwise %s", jn.cfg.Self.Name, call.text, predecessorRemedy)
	case time.Since(jn.started) < predecessorWait:
		return fmt.Errorf("%s is listening for nodes of an earlier cluster before it forms one", jn.cfg.Self.Name)
	}
	return nil
}
