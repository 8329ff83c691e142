package agent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func (r *nodeRun) ownSubject() condition.Subject { return condition.Node(r.cfg.Node, r.cfg.Site) }

// raise returns a condition of the given kind, or none if cause is empty.
func raise(k *condition.Kind, s condition.Subject, cause string) []command.Condition {
	if cause == "" {
		return nil
	}
	return []command.Condition{k.At(s, "%s", cause)}
}

// memberFaults returns the conditions that a member's Problem describes.
func (r *nodeRun) memberFaults() []command.Condition {
	self := r.ownSubject()
	return slices.Concat(
		raise(condition.RevocationsUnsaved, self, r.revocationsProblem()),
		raise(condition.PortUnusable, self, r.portProblem()),
		r.dirFaults.result(),
	)
}

// memberProblem returns a member's command.ReplicaStatus.Problem.
func (r *nodeRun) memberProblem() string { return condition.Sentence(r.memberFaults()) }

// memberHealth returns a member's command.ReplicaStatus.Health.
func (r *nodeRun) memberHealth(s *command.ReplicaStatus, n nodestatus.NodeStatus) *command.NodeHealth {
	self, list := r.ownSubject(), slices.Concat(r.memberFaults(), r.resources.result(), r.rejections.Conditions())
	switch failure := r.node.Failure(); {
	case failure != nil && r.info.replacing:
		list = append(list, condition.ReplicaReplacing.At(self, "%v", failure))
	case failure != nil && s.Disk == command.DiskFailed:
		list = append(list, condition.DiskFailed.At(self, "%s", causeOf(failure)))
	case n.Ready:
	case r.startedWithoutData():
		list = append(list, condition.StartedWithoutData.At(self, "its data directory is empty"))
	default:
		list = append(list, condition.NotReady.At(self, "%s", n.NotReadyBecause))
	}
	if s.Status != command.ReplicaCaughtUp && r.node.WrongCluster() {
		list = append(list, raise(condition.ForeignNode, self, s.Refused)...)
	}
	return &command.NodeHealth{Conditions: list, Safeguards: s.Safeguards, TLS: r.certificates.durable(s.TLS)}
}

// memberReport returns the report that a member sends to the leader.
func (r *nodeRun) memberReport() command.NodeHealth {
	s := r.front.ReplicaStatus()
	h := *s.Health
	h.Conditions = health.OfNode(r.ownSubject(), s)
	if s.Status == command.ReplicaCutOff { // that will be over when the report arrives
		h.Conditions = slices.DeleteFunc(h.Conditions, condition.NotReady.Is)
	}
	return h
}

// durable returns s without its CAs if a restart would lose them, so that a rotation waits for this node. c may be nil.
func (c *certificates) durable(s *command.TLSState) *command.TLSState {
	if c == nil || !c.keeper.Unsaved() {
		return s
	}
	unsaved := *s
	unsaved.Authorities = nil
	return &unsaved
}

// hostFaults implements edge.Config.Faults.
func (r *edgeRun) hostFaults() []command.Condition {
	return slices.Concat(r.dirFaults.result(), r.settingFaults())
}

// edgeDirFaults returns the conditions of an edge's data directory.
func (r *edgeRun) edgeDirFaults() []command.Condition {
	self := r.ownSubject()
	list := raise(condition.IdentityMissing, self, r.identityProblem())
	if aside := r.setAsideProblem(); aside != "" {
		return append(list, r.setAsideAtEdge(aside))
	}
	if r.replica.LacksRoomForSync() {
		list = append(list, condition.DiskLow.At(self, command.NoRoomForCopy))
	}
	return list
}

func (r *nodeRun) setAsideAtEdge(problem string) command.Condition {
	return condition.ChangesSetAside.At(r.ownSubject(), "%s, even under prefixes withdrawn since; run holdfast recover", problem)
}

// identityProblem says how the edge's identity file is missing, or returns "".
func (r *edgeRun) identityProblem() string {
	if r.identityUnsaved && datadir.LacksIdentity(r.cfg.DataDir) {
		return datadir.IdentityFile + " is missing or corrupt; the edge restores it from its replica when it next starts on a writable disk"
	}
	if _, err := os.Stat(filepath.Join(r.cfg.DataDir, datadir.IdentityFile)); errors.Is(err, fs.ErrNotExist) {
		if _, err := datadir.ReadIdentity(r.cfg.DataDir); err == nil {
			return datadir.IdentityFile + " is missing; the edge restores it from its spare copy when it next starts on a writable disk"
		}
		const text = "the data directory has been deleted or unmounted; the edge will lose its data and identity when it stops"
		if !r.vanished.Swap(true) {
			r.log.Error(text, "data-dir", r.cfg.DataDir)
		}
		return text
	}
	return ""
}

// settingFaults returns the conditions of an edge's certificate, ports and clock.
func (r *edgeRun) settingFaults() (list []command.Condition) {
	self := r.ownSubject()
	if r.certificates != nil {
		switch s := r.certificates.keeper.State(); {
		case s.Invalid:
			list = raise(condition.CertificateInvalid, self, s.Problem)
		case s.Problem != "" && !r.certificates.present():
			list = raise(condition.CertificateNotRenewed, self, "it has no certificate: "+s.Problem)
		case s.Problem != "":
			list = raise(condition.CertificateNotRenewed, self, "its certificate cannot be renewed: "+s.Problem)
		}
	}
	list = slices.Concat(list, raise(condition.PortUnusable, self, r.portProblem()), raise(condition.ClockWrong, self, r.clock().Problem()))
	if r.cfg.TLS.HasSecret() {
		list = append(list, condition.SecretAtEdge.At(self, secretAtEdgeWarning))
	}
	return list
}

// hostHealth implements edge.Config.Health.
func (r *edgeRun) hostHealth() command.NodeHealth {
	h := command.NodeHealth{Conditions: r.resources.result()}
	if c := r.certificates; c != nil {
		tls := c.durable(new(c.keeper.State()))
		h.Conditions = health.OfNode(r.ownSubject(), command.ReplicaStatus{Health: &h, TLS: tls})
		h.TLS = &command.TLSState{Name: tls.Name, Authorities: tls.Authorities}
	}
	return h
}
