package membership

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// A voter that lacks its data directory, or has a restored one, starts a second cluster at the address of the
// first. Only the calls of the first cluster's nodes reveal that mistake.

// mistakeWindow is how long a cluster counts as new. A leader tries to reach a missing member once a
// second. After this time, connections from another cluster no longer stop a cluster that has keys.
const mistakeWindow = 5 * time.Minute

// predecessorWait is how long a voter listens for such calls before it forms a cluster. It
// exceeds the pause between two calls of a learner or an edge.
const predecessorWait = 6 * time.Second

const predecessorRemedy = "check that the data directory is mounted; if that cluster runs, use --join with an empty directory; " +
	"if it is lost, rebuild it with holdfast restore --data-dir; to replace it, stop its nodes and start once with --strict=false"

// justFormed reports whether this node has helped to form an empty cluster within mistakeWindow.
func (jn *Joiner) justFormed() bool {
	jn.forming.Lock()
	defer jn.forming.Unlock()
	return time.Since(jn.forming.at) < mistakeWindow
}

// Mistaken records that a node of another cluster, which is a voter if votes is set, expects its member want at this
// node's address. If this node has that member's name, it may have started a second cluster by mistake. It then stops
// serving, so that clients neither read the wrong store nor write to it.
func (jn *Joiner) Mistaken(by command.Hello, want string, votes bool) {
	name := jn.Cfg.Self.Name
	if by.ClusterID == "" || len(want) != len(jn.ID) || !strings.HasPrefix(want, name+"-") {
		return
	}
	evidence := fmt.Sprintf("%.64s at %.64s knows %s as a member of cluster %s", by.Name, by.Site, name, command.ShortID(by.ClusterID))
	jn.predecessor.Store(&evidence)
	if votes && by.Leads {
		jn.caller.Store(&by.RaftAddr)
	}
	switch alone := len(jn.cluster.Servers()) == 1 && jn.cluster.Votes(); {
	case votes && alone && jn.Cfg.BootstrapExpect == 1 && jn.justFormed():
		jn.fence.MarkOutdated(nodestatus.Outdated{Ahead: true, Why: fmt.Sprintf(
			"%s has formed an empty cluster, although it is a member of the running cluster %s; replace --bootstrap-expect with --join %s",
			name, by.ClusterID, by.RaftAddr)})
	case votes && alone && by.Leads && time.Since(jn.started) < mistakeWindow:
		jn.haltForPredecessor(evidence + ", which it still leads")
	case !jn.Cfg.StartAnyway && jn.Facts.FencedOff() == nil && jn.isUnproven():
		jn.haltForPredecessor(evidence)
	}
}

// isUnproven reports whether this node's cluster was formed empty, and is new or has never had a key. A cluster into
// which another has been restored has high revisions, and expects the calls of old nodes.
func (jn *Joiner) isUnproven() bool {
	isNew, leads := jn.justFormed(), jn.cluster.Tenure() != nil // only a leader is certain to have applied all keys
	view, err := jn.state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	return view.Revision() < command.MinJump && (isNew || (leads && view.KVRevision() == 0))
}

// recordPredecessor makes the evidence outlast a restart, which the other cluster's nodes may not notice in time.
func (jn *Joiner) recordPredecessor(p nodestatus.Predecessor) {
	if err := jn.identity.SetPredecessor(p); err != nil {
		jn.Log.Error("cannot record the evidence of another cluster, so a restart forgets it", "error", err)
	}
}

// haltForPredecessor stops this node, and also its later runs.
func (jn *Joiner) haltForPredecessor(evidence string) {
	if !jn.identity.Predecessor().Replaced {
		jn.recordPredecessor(nodestatus.Predecessor{Evidence: evidence, Replaced: true})
	}
	jn.fence.Halt("this node has started a new cluster, but "+evidence+"; any writes and locks since then exist only in the new one", predecessorRemedy)
}

// RecallPredecessor runs at startup. It acts on the recorded evidence, unless the operator has overruled it.
func (jn *Joiner) RecallPredecessor() error {
	switch p := jn.identity.Predecessor(); {
	case p.Evidence == "":
	case jn.Cfg.StartAnyway:
		return jn.identity.SetPredecessor(nodestatus.Predecessor{})
	case p.Replaced:
		jn.haltForPredecessor(p.Evidence)
	default:
		jn.predecessor.Store(&p.Evidence)
	}
	return nil
}

// checkNoPredecessor returns the reason why this node must not help to form a cluster, or nil. It may still join one.
func (jn *Joiner) checkNoPredecessor() error {
	switch evidence := jn.predecessor.Load(); {
	case jn.Cfg.StartAnyway:
	case evidence != nil:
		if jn.identity.Predecessor().Evidence == "" {
			jn.Log.Error("this node has no data, and forms no cluster", "because", *evidence, "remedy", predecessorRemedy)
			jn.recordPredecessor(nodestatus.Predecessor{Evidence: *evidence})
		}
		return fmt.Errorf("%s has no data and forms no cluster, because %s; %s", jn.Cfg.Self.Name, *evidence, predecessorRemedy)
	case time.Since(jn.started) < predecessorWait:
		return fmt.Errorf("%s is listening for nodes of an earlier cluster before it forms one", jn.Cfg.Self.Name)
	}
	return nil
}
