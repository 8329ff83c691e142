package jobscmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// sessionKeys collects the keys among a job's results that end with their session, or may do so.
type sessionKeys struct{ leftOut, unknown []string }

func (s *sessionKeys) add(prefix string, k command.KeyResult) {
	if k.Detail == transfer.EndsWithSession {
		s.leftOut = append(s.leftOut, prefix+k.Key)
	} else if strings.HasPrefix(k.Detail, transfer.MayEndWithSession) {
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
