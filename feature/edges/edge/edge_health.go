package edge

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// These describe an edge that needs its upstream to complete its tokens and policies.
const (
	omissionsReason       = "the disk had no room for some changes of tokens or policies, so the requests that need them fail until this edge has a link"
	lostRevocationsReason = "replica.unstored was corrupt, so this edge may serve a withdrawn prefix and " + command.MayAcceptDeletedToken
)

func (e *Edge) subject() condition.Subject { return condition.Node(e.cfg.Self.Name, e.cfg.Self.Site) }

// replicaFaults returns the conditions of the edge's replica and disk. The error of a write follows the short
// causes that matter most, because an upstream shortens the sentence that is made of them.
func (e *Edge) replicaFaults() (list []command.Condition) {
	addIf := func(present bool, k *condition.Kind, cause string) {
		if present {
			list = append(list, k.At(e.subject(), "%s", cause))
		}
	}
	replica, unwritable, full := e.cfg.Replica, e.status.writeProblem(), e.status.diskState() == command.DiskFull
	if corrupt := replica.Corruptions() != nil; corrupt || unwritable != "" {
		addIf(replica.MayForgetRevocations(), condition.RevocationsUnsaved, cannotRecordReason)
		addIf(e.keepsLostPrefixes.Load(), condition.PrefixesLost, command.EdgeKeepsLostPrefixes)
		addIf(replica.HasWithdrawnKeys(), condition.DiskLow, "withdrawn keys are not erased yet")
		addIf(corrupt, condition.ReplicaCorrupt, "the replica is corrupt") // the details may name keys
		addIf(unwritable != "" && full, condition.DiskFull, unwritable)
		addIf(unwritable != "" && !full, condition.DiskFailed, unwritable)
		return list
	}
	if e.keepsLostPrefixes.Load() {
		return append(list, condition.PrefixesLost.At(e.subject(), "%s", e.lostPrefixesReason()))
	}
	addIf(e.hasLostWrites.Load(), condition.ReplicaRolledBack, lostWritesReason)
	if err := e.roomForPrefixes.Problem(); err != nil {
		list = append(list, condition.PrefixesTooLarge.At(e.subject(), "%v", err))
	}
	addIf(replica.HasWithdrawnKeys(), condition.DiskLow, noRoomToErase)
	addIf(e.historyWaits.Load(), condition.DiskLow, noRoomForHistory)
	return list
}

// localConditions adds to replicaFaults the conditions that end soon after the edge has reached an upstream.
func (e *Edge) localConditions() []command.Condition {
	list, replica := e.replicaFaults(), e.cfg.Replica
	if replica.MayHaveLostRevocations() {
		list = append(list, condition.RevocationsUnsaved.At(e.subject(), lostRevocationsReason))
	} else if replica.Corruptions() == nil && replica.State().HasLostEntries() {
		list = append(list, condition.RevocationsUnsaved.At(e.subject(), omissionsReason))
	}
	if e.WrongCluster() {
		list = append(list, condition.ForeignNode.At(e.subject(), "%s", refusalIn(e.status.lastFailure())))
	}
	if why := e.whyNotReady(); why != "" {
		list = append(list, condition.NotReady.At(e.subject(), "%s", why))
	}
	return list
}

// ownReport returns the edge's report on its own conditions.
func (e *Edge) ownReport() protocol.Report {
	var host []command.Condition
	if e.cfg.Faults != nil {
		host = e.cfg.Faults()
	}
	var h command.NodeHealth
	if e.cfg.Health != nil {
		h = e.cfg.Health()
	}
	faults := e.replicaFaults()
	h.Conditions = condition.Merge(faults, host, h.Conditions)
	for i, c := range h.Conditions {
		if condition.DiskFull.Is(c) || condition.DiskFailed.Is(c) { // the error may name keys, and other sites get the list
			h.Conditions[i].Cause = "the edge " + command.EdgeCannotWrite
		}
	}
	// Until a repair ends, a set-aside file may be only a second name of the replica.
	cramped := e.status.diskState() == command.DiskFull || e.roomForPrefixes.Problem() != nil
	if cramped && e.cfg.Replica.Corruptions() == nil && slices.ContainsFunc(host, condition.ChangesSetAside.Is) {
		faults = slices.Insert(faults, 0, condition.ChangesSetAside.At(e.subject(),
			"a set-aside file takes disk space, so run holdfast nodes collect --delete"))
	}
	return protocol.Report{Problem: cmp.Or(condition.Sentence(faults), condition.Sentence(host)), Health: e.conditions.Report(h, time.Now())}
}
