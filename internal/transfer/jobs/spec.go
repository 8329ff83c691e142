package jobs

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// MaxTargets is the maximum number of targets of a send.
const MaxTargets = 16

var (
	validID = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	modes   = []command.SendMode{command.ModeKeep, command.ModeOverwrite, command.ModeRepair, command.ModeMove}
)

// Complete fills in the defaults of a job spec and validates it, without contacting any store.
func Complete(s *command.JobSpec) error {
	send, mirror, ranged := s.Kind == command.JobSend || s.IsPreview(), s.Kind == command.JobMirror, s.FirstRevision != 0 || s.LastRevision != 0
	if s.ID = cmp.Or(s.ID, randomName()); send {
		s.Mode = cmp.Or(s.Mode, command.ModeKeep)
	}
	reject := command.ErrInvalidJob.With
	switch {
	case !validID.MatchString(s.ID):
		return reject("an ID has up to 64 letters, digits, dots, dashes and underscores")
	case !send && !mirror && s.Kind != command.JobCompare:
		return reject("the kind %q is not known: there are send, mirror and compare", s.Kind)
	case send && !slices.Contains(modes, s.Mode):
		return reject("the mode %q is not known: there are keep, overwrite, repair and move", s.Mode)
	case len(s.To) == 0 || len(s.To) > MaxTargets || len(s.To) > 1 && !send:
		return reject("a job has one target, a send up to %d", MaxTargets)
	case !send && (s.Mode != "" || len(s.Keys) > 0 || ranged):
		return reject("only a send has a mode, a list of keys, or revisions")
	case !mirror && (s.Replace || s.Forward || !s.Owner.Local()):
		return reject("only a mirror replaces, forwards, or has an owner")
	case len(s.Keys) > 0 && s.FirstRevision != 0:
		return reject("keys are chosen by a list or by revisions, not by both")
	case s.LastRevision != 0 && s.FirstRevision > s.LastRevision:
		return reject("the first revision is after the last")
	case ranged && s.From.System != "":
		return reject("only a send from Holdfast has revisions")
	case s.Forward && (s.From.System != "" || s.To[0].System != ""):
		return reject("writes are forwarded only between clusters of Holdfast")
	case s.Rate != 0 && s.Rate < transfer.MinRate:
		return reject("the rate must be %d bytes per second or more", transfer.MinRate)
	case slices.ContainsFunc(endpoints(s), func(e *command.Endpoint) bool { return e.Local() && e.System != "" }):
		return reject("another system needs an address")
	case !s.From.Local() && (len(s.To) > 1 || !s.To[0].Local()):
		return reject("this cluster must be the source, or the only target")
	}
	if err := command.CheckReason(s.Reason); err != nil {
		return reject("the reason cannot be kept: %v", err)
	}
	return nil
}

// endpoints returns the job's source, followed by its targets.
func endpoints(s *command.JobSpec) []*command.Endpoint {
	all := []*command.Endpoint{&s.From}
	for i := range s.To {
		all = append(all, &s.To[i])
	}
	return all
}
