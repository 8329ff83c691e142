package guard

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// LostAttributes collects the keys from which a command removes an attribute that its user has not mentioned.
type LostAttributes struct {
	ttls, Flags []string
	permanent   []string // keys that get their first TTL
	// otherTTLs are the keys that get a different TTL from a copy, and held are the locked keys that it overwrites.
	otherTTLs, held []string
}

// Add records the write of next over old.
func (l *LostAttributes) Add(old *command.Record, next command.Content) {
	l.AddTTL(old, next.TTL)
	if old.TTL != 0 && next.TTL == 0 {
		l.ttls = append(l.ttls, old.Key)
	}
	if IsClientFlags(old.Flags) && !IsClientFlags(next.Flags) {
		l.Flags = append(l.Flags, old.Key)
	}
}

// AddTTL records a write that gives old a TTL, unless ttl is 0.
func (l *LostAttributes) AddTTL(old *command.Record, ttl time.Duration) {
	if old.ModifyRevision != 0 && old.TTL == 0 && ttl != 0 {
		l.permanent = append(l.permanent, old.Key)
	}
}

// AddCopiedTTL records that a copy replaces the TTL old with next. Both are in the format of command.FormatTTL.
func (l *LostAttributes) AddCopiedTTL(key, old, next string) {
	switch next {
	case old:
	case "":
		l.ttls = append(l.ttls, key)
	default:
		l.otherTTLs = append(l.otherTTLs, key)
	}
}

// AddPreviewed records a result of a job's preview. A repair asks for an exact copy, so its TTLs count only if
// they make a permanent key expire. Other systems do not store TTLs.
func (l *LostAttributes) AddPreviewed(spec *command.JobSpec, k command.KeyResult) {
	if k.Outcome != command.OutcomeDifferent || k.From == nil || k.To == nil {
		return
	}
	target := &spec.To[k.Target]
	if k.Is(command.ReasonWouldOverwriteHeld) {
		l.held = append(l.held, target.Prefix+k.Key)
	}
	switch {
	case target.System != "":
	case spec.Mode == command.ModeOverwrite:
		l.AddCopiedTTL(target.Prefix+k.Key, k.To.TTL, k.From.TTL)
	case spec.Mode == command.ModeRepair && k.To.TTL == "" && k.From.TTL != "":
		l.permanent = append(l.permanent, target.Prefix+k.Key)
	}
}

// IsClientFlags reports whether flags are set, and are not just the type of a document's value.
func IsClientFlags(flags uint64) bool {
	return flags != 0 && (flags < command.DocumentFlags || flags >= command.DocumentFlags+2*command.DocumentPlainName)
}

// Check requires the named flag if any attribute is lost.
func (l *LostAttributes) Check(cmd *cobra.Command, flag, advice string) error {
	var losses []string
	if len(l.ttls) > 0 {
		losses = append(losses, "these keys lose their TTL, and will no longer expire: "+cliutil.Some(l.ttls, cliutil.NamesShown))
	}
	if len(l.permanent) > 0 {
		losses = append(losses, "these keys are permanent, and will be deleted when the new TTL expires: "+cliutil.Some(l.permanent, cliutil.NamesShown))
	}
	if len(l.otherTTLs) > 0 {
		losses = append(losses, "these keys get the source's TTL, which changes when they expire: "+cliutil.Some(l.otherTTLs, cliutil.NamesShown))
	}
	if len(l.held) > 0 {
		losses = append(losses, "these keys are overwritten although a session or a lease holds them: "+cliutil.Some(l.held, cliutil.NamesShown))
	}
	if len(l.Flags) > 0 {
		losses = append(losses, "these keys lose the flags that another client has set: "+cliutil.Some(l.Flags, cliutil.NamesShown))
	}
	if len(losses) == 0 {
		return nil
	}
	return cliutil.Guard(cmd, flag, strings.Join(losses, "; "), advice)
}

// AllowPermanent names the flag that confirms permanent copies of ephemeral keys. Its help text and advice follow.
const (
	AllowPermanent     = "allow-permanent"
	AllowPermanentHelp = "allow permanent copies of keys that end with their session or lease"
	RevealSessions     = "leave them out with --except; a Consul token with session:read, or an export from a voter or learner of the keys' owner, does that for sessions"
)
