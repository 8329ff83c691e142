package condition

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// The status that clients get from a node has its problems only as sentences.

// problemTexts lists the parts of those sentences that identify a kind.
var problemTexts = []struct {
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
	{command.NoRoom, DiskLow},
	{command.BackupNotResumed, BackupNotResumed},
	{command.BackupOnDataDisk, BackupOnDataDisk},
}

// OfProblemText translates the Problem in a status without conditions, and the reason why the node is degraded or not ready.
func OfProblemText(self Subject, problem, reason string) (list []command.Condition) {
	known := problem == ""
	for _, t := range problemTexts {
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
