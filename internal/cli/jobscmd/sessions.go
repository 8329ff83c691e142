package jobscmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
)

// sessionKeys collects the keys among a job's results that end with their session, or may do so.
type sessionKeys struct{ leftOut, unknown []string }

func (s *sessionKeys) add(prefix string, k command.KeyResult) {
	if k.Is(command.ReasonEndsWithSession) {
		s.leftOut = append(s.leftOut, prefix+k.Key)
	} else if k.Is(command.ReasonMayEndWithSession) {
		s.unknown = append(s.unknown, prefix+k.Key)
	}
}

func (s *sessionKeys) hazard() string {
	return "these keys may end with their session or lease, but their copies are permanent: " + cliutil.Some(s.unknown, cliutil.NamesShown)
}

// guard requires --allow-permanent if a preview has found keys of unknown sessions.
func (s *sessionKeys) guard(cmd *cobra.Command) error {
	if len(s.unknown) == 0 {
		return nil
	}
	return cliutil.Guard(cmd, guard.AllowPermanent, s.hazard(), guard.RevealSessions)
}

// warn names the keys on standard error, because a script may discard the job's results.
func (s *sessionKeys) warn(cmd *cobra.Command, kind command.JobKind) {
	if len(s.leftOut) > 0 {
		remedy := "add --" + guard.AllowPermanent
		if kind == command.JobMirror {
			remedy = "run a send, or an import with --once, and " + remedy
		}
		cliutil.Warner(cmd)(fmt.Sprintf("the target lacks these keys, because they end with their session: %s; to copy them, %s", cliutil.Some(s.leftOut, cliutil.NamesShown), remedy))
	}
	if len(s.unknown) > 0 {
		cliutil.Warner(cmd)(s.hazard() + "; " + guard.RevealSessions)
	}
}

// checksSessions reports whether a send must first look for keys of unknown sessions. A script outside
// strict mode is warned afterwards instead.
func (f *jobFlags) checksSessions(cmd *cobra.Command, spec *command.JobSpec) bool {
	return spec.Kind == command.JobSend && cliutil.MustConfirm(cmd, spec.AllowPermanent) &&
		(f.unknownSessions || spec.From.System != "" || !spec.From.Local() || f.mirrorsSessionKeys(cmd))
}

const mirrorCopyAdvice = "leave such keys out with --except, use holdfast copy send --mode keep to add only the missing keys"

// checkMirroredSource requires --force if a preview has found that a mirror's copy would destroy keys that it may
// never have received. The argument equal is as in pruneTally.sizes.
func (f *jobFlags) checkMirroredSource(cmd *cobra.Command, spec *command.JobSpec, tally pruneTally, equal uint64) error {
	for i := range tally {
		atSource, _ := tally.sizes(i, equal) // The job has a stricter check for an empty source.
		if k := tally[i].doubtful; k != nil {
			return cliutil.Guard(cmd, "force", fmt.Sprintf("%q %s", spec.To[i].Prefix+k.Key, k.Detail), mirrorCopyAdvice)
		} else if k := tally[i].moved; k != nil && len(spec.Keys) == 0 {
			return cliutil.Guard(cmd, "force", fmt.Sprintf("%q %s", spec.To[i].Prefix+k.Key, k.Detail), "leave it out with --except")
		} else if k := tally[i].undelivered; k != nil && f.followsMirror && atSource > 0 {
			return cliutil.Guard(cmd, "force", fmt.Sprintf("%q %s", spec.To[i].Prefix+k.Key, k.Detail), "list such keys with --dry-run, and first copy them to the source with holdfast copy send --keys FILE --mode overwrite")
		}
	}
	// A target that is reached as Consul or etcd does not know its mirror, but the cluster that runs the job does.
	from, to := spec.From, spec.To[0]
	if f.compared != nil {
		from = *f.compared
	}
	if from.Local() || !to.Local() || !tally[0].destroys {
		return nil
	}
	c, err := f.conn.Open()
	if err != nil {
		return err
	}
	var jobs []command.Job
	if err := guard.Read(cmd, "whether the source is a mirror", func(ctx context.Context) (err error) {
		jobs, err = c.Jobs(ctx)
		return err
	}, "force"); err != nil {
		return err
	}
	overlap := func(a, b command.Endpoint) bool {
		return command.Scope{Prefix: a.Prefix, Except: spec.Except}.Overlaps(command.Scope{Prefix: b.Prefix})
	}
	for _, j := range jobs {
		if j.Kind != command.JobMirror || j.State == command.JobDone || j.To[0].System == "" || !overlap(to, j.From) || !overlap(from, j.To[0]) {
			continue
		}
		if j.To[0].System == from.System || slices.Contains(j.To[0].Addresses, from.Addresses[0]) {
			hazard := fmt.Sprintf("the source may be a partial or outdated copy made by mirror %s, and replaces or deletes keys such as %q", j.ID, to.Prefix+tally[0].firstDestroyed)
			return cliutil.Guard(cmd, "force", hazard, mirrorCopyAdvice)
		}
	}
	return nil
}

// mirrorsSessionKeys reports whether the cluster is known to mirror keys that may end with their session.
func (f *jobFlags) mirrorsSessionKeys(cmd *cobra.Command) bool {
	c, err := f.conn.Open()
	if err != nil {
		return false
	}
	mirrors, _ := c.Mirrors(cmd.Context()) // The job's results name such keys in any case.
	return slices.ContainsFunc(mirrors, func(m command.MirrorStatus) bool { return m.Copy.Ephemeral })
}
