package jobscmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// allowPermanent names the flag that sets command.JobSpec.AllowPermanent.
const (
	allowPermanent     = "allow-permanent"
	allowPermanentHelp = "make permanent copies of keys that end with their session or lease, instead of leaving them out"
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

// warn names the keys on standard error, because a script may discard the job's results.
func (s *sessionKeys) warn(cmd *cobra.Command, kind command.JobKind) {
	if len(s.leftOut) > 0 {
		remedy := "add --" + allowPermanent
		if kind == command.JobMirror {
			remedy = "run a send, or an import with --once, and " + remedy
		}
		cliutil.Warnf(cmd, "the target lacks these keys, because they end with their session: %s; to copy them, %s",
			cliutil.Some(s.leftOut, cliutil.NamesShown), remedy)
	}
	if len(s.unknown) > 0 {
		cliutil.Warner(cmd)("these keys may end with their session or lease, but their copies are permanent: " + cliutil.Some(s.unknown, cliutil.NamesShown) +
			"; leave them out with --except, or give a Consul token session:read")
	}
}
