package condition

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Nodes below protocol version 9 report their problems only as sentences.

// olderTexts lists the parts of those sentences that identify a kind.
var olderTexts = []struct {
	part string
	kind *Kind
}{
	{command.AwaitsNewCopy, ReplicaReplacing},
	{command.GetsNoUpdates, DiskFailed},
	{command.EdgeCannotWrite, DiskFailed},
	{command.StartedWithoutData, StartedWithoutData},
	{command.MayAcceptDeletedToken, RevocationsUnsaved},
	{command.MayHaveLostChanges, ChangesSetAside},
	{command.EdgeKeepsLostPrefixes, PrefixesLost},
	{command.IgnoresACLs, EdgeIgnoresACLs},
	{command.NoRoom, DiskLow},
	{command.BackupNotResumed, BackupNotResumed},
	{command.BackupOnDataDisk, BackupOnDataDisk},
}

// OfOlderNode translates the Problem of a node that reports no conditions, and the reason why it is degraded or not ready.
func OfOlderNode(self Subject, problem, reason string) (list []command.Condition) {
	known := problem == ""
	for _, t := range olderTexts {
		inProblem := strings.Contains(problem, t.part)
		known = known || inProblem
		if inProblem || strings.Contains(reason, t.part) {
			// The rest of the sentence may name keys.
			list = append(list, t.kind.At(self, "the node reports %q", strings.TrimSuffix(t.part, ": ")))
		}
	}
	if !known {
		list = append(list, NodeProblem.At(self, "%s", shorten(problem, maxReportedCause)))
	}
	return list
}

// OlderMemberDiverged reports whether a member's reason for being degraded says that its replica has diverged.
func OlderMemberDiverged(degraded string) bool { return degraded == command.DivergedReason }
