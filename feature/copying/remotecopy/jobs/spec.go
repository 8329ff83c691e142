package jobs

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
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
	s.ID = cmp.Or(s.ID, randomName())
	if send {
		s.Mode = cmp.Or(s.Mode, command.ModeKeep)
	}
	reject := command.ErrInvalidJob.With
	switch {
	case !validID.MatchString(s.ID):
		return reject("a job ID must consist of 1 to 64 letters, digits, dots, dashes and underscores")
	case !send && !mirror && s.Kind != command.JobCompare:
		return reject("unknown job kind %q: use send, mirror or compare", s.Kind)
	case send && !slices.Contains(modes, s.Mode):
		return reject("unknown mode %q: use keep, overwrite, repair or move", s.Mode)
	case len(s.To) == 0 || len(s.To) > MaxTargets || (len(s.To) > 1 && !send):
		return reject("a job has one target, except for a send, which can have up to %d", MaxTargets)
	case !send && (s.Mode != "" || len(s.Keys) > 0 || ranged):
		return reject("only a send has a mode, a list of keys or a revision range")
	case !mirror && (s.Replace || s.Forward || !s.Owner.Local()):
		return reject("only a mirror can replace the target's keys, forward writes or have an owner")
	case len(s.Keys) > 0 && s.FirstRevision != 0:
		return reject("select keys either with a list or with a revision range, not both")
	case s.LastRevision != 0 && s.FirstRevision > s.LastRevision:
		return reject("the first revision of the range is greater than the last")
	case ranged && s.From.System != "":
		return reject("a revision range can only be used when the source is a Holdfast cluster")
	case s.Forward && (s.From.System != "" || s.To[0].System != ""):
		return reject("writes can only be forwarded between Holdfast clusters")
	case s.Rate != 0 && s.Rate < remotecopy.MinRate:
		return reject("the rate must be %d bytes per second or more", remotecopy.MinRate)
	case slices.ContainsFunc(endpoints(s), func(e *command.Endpoint) bool { return e.Local() && e.System != "" }):
		return reject("a Consul or etcd endpoint needs an address")
	case !s.From.Local() && (len(s.To) > 1 || !s.To[0].Local()):
		return reject("the cluster that runs the job must be either the source or the only target")
	}
	if err := command.CheckReason(s.Reason); err != nil {
		return reject("invalid reason: %v", err)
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
