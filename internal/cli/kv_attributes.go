package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// lostAttributes collects the keys from which a command removes an attribute that its user has not mentioned.
type lostAttributes struct {
	ttls, flags []string
	permanent   []string // keys that get their first TTL
	// otherTTLs are the keys that get a different TTL from a copy, and held are the locked keys that it overwrites.
	otherTTLs, held []string
}

// add records the write of next over old.
func (l *lostAttributes) add(old *command.Record, next command.Content) {
	l.addTTL(old, next.TTL)
	if old.TTL != 0 && next.TTL == 0 {
		l.ttls = append(l.ttls, old.Key)
	}
	if isClientFlags(old.Flags) && !isClientFlags(next.Flags) {
		l.flags = append(l.flags, old.Key)
	}
}

// addTTL records a write that gives old a TTL, unless ttl is 0.
func (l *lostAttributes) addTTL(old *command.Record, ttl time.Duration) {
	if old.ModifyRevision != 0 && old.TTL == 0 && ttl != 0 {
		l.permanent = append(l.permanent, old.Key)
	}
}

// addCopiedTTL records that a copy replaces the TTL old with next. Both are in the format of command.FormatTTL.
func (l *lostAttributes) addCopiedTTL(key, old, next string) {
	switch next {
	case old:
	case "":
		l.ttls = append(l.ttls, key)
	default:
		l.otherTTLs = append(l.otherTTLs, key)
	}
}

// addPreviewed records a result of a job's preview. A repair asks for an exact copy, so its TTLs count only if
// they make a permanent key expire. Other systems do not store TTLs.
func (l *lostAttributes) addPreviewed(spec *command.JobSpec, k command.KeyResult) {
	if k.Outcome != command.OutcomeDifferent || k.From == nil || k.To == nil {
		return
	}
	target := &spec.To[k.Target]
	if k.Detail == transfer.WouldOverwriteHeld {
		l.held = append(l.held, target.Prefix+k.Key)
	}
	switch {
	case target.System != "":
	case spec.Mode == command.ModeOverwrite:
		l.addCopiedTTL(target.Prefix+k.Key, k.To.TTL, k.From.TTL)
	case spec.Mode == command.ModeRepair && k.To.TTL == "" && k.From.TTL != "":
		l.permanent = append(l.permanent, target.Prefix+k.Key)
	}
}

// isClientFlags reports whether flags are set, and are not just the type of a document's value.
func isClientFlags(flags uint64) bool {
	return flags != 0 && (flags < command.DocumentFlags || flags >= command.DocumentFlags+2*command.DocumentPlainName)
}

// guard requires the named flag if any attribute is lost.
func (l *lostAttributes) guard(cmd *cobra.Command, flag, advice string) error {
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
	if len(l.flags) > 0 {
		losses = append(losses, "these keys lose the flags that another client has set: "+cliutil.Some(l.flags, cliutil.NamesShown))
	}
	if len(losses) == 0 {
		return nil
	}
	return cliutil.Guard(cmd, flag, strings.Join(losses, "; "), advice)
}

// checkPut objects if kv put erases the value of a key, as a failed command in a pipeline does, or drops
// one of its attributes.
func checkPut(cmd *cobra.Command, c *client.Client, key string, next command.Content, cas uint64) error {
	flags := []string{"force"}
	if len(next.Value) == 0 {
		flags = append(flags, "allow-empty")
	}
	var old command.Record
	err := readForGuard(cmd, fmt.Sprintf("the current value of %q", key), func(ctx context.Context) (err error) {
		old, _, err = c.Get(ctx, key, client.Consistent())
		return err
	}, flags...)
	if err != nil || cmd.Flags().Changed("cas") && cas < old.ModifyRevision {
		return err
	}
	if old.Session != "" && old.TTL == 0 && next.TTL != 0 {
		if err := warnOfExpiringLock(cmd, key); err != nil {
			return err
		}
	}
	if err := checkErasure(cmd, old, next.Value); err != nil {
		return err
	}
	if old.Session != "" { // The holder itself may be the writer.
		fmt.Fprintf(cmd.ErrOrStderr(), "note: a session holds %q, and keeps its lock when the value changes\n", key)
	}
	var lost lostAttributes
	if lost.add(&old, next); cmd.Flags().Changed("flags") {
		lost.flags = nil
	}
	return lost.guard(cmd, "force", "repeat the key's --ttl and --flags as they are")
}

// checkErasure requires --allow-empty to replace a value with an empty one.
func checkErasure(cmd *cobra.Command, old command.Record, next []byte) error {
	if len(next) > 0 || len(old.Value) == 0 {
		return nil
	}
	hazard := fmt.Sprintf("the new value is empty, so it erases the value of %q", old.Key)
	return cliutil.Guard(cmd, "allow-empty", hazard, "check the command or file that produced it")
}

// checkAddedTTL requires --force if kv renew or kv incr makes a permanent key expire.
func checkAddedTTL(cmd *cobra.Command, c *client.Client, key string, ttl cliutil.TTLFlag) error {
	if ttl == 0 || cliutil.AllSet(cmd, "force") {
		return nil
	}
	var lost lostAttributes
	if err := checkExpiringLock(cmd, c, key, func(r command.Record) bool {
		lost.addTTL(&r, time.Duration(ttl))
		return r.Session != "" && r.TTL == 0
	}); err != nil {
		return err
	}
	return lost.guard(cmd, "force", "check the name of the key")
}

// checkCopiedTTLs requires --force if kv cp or kv mv overwrites a key with one that has another TTL.
func checkCopiedTTLs(cmd *cobra.Command, c *client.Client, from, to string, recurse bool) error {
	if cliutil.AllSet(cmd, "force") { // The check downloads both prefixes.
		return nil
	}
	eachTTL := func(ctx context.Context, name string, add func(suffix, ttl string)) error {
		if !recurse {
			r, _, err := c.Get(ctx, name, client.Consistent())
			if err == nil {
				add("", command.FormatTTL(r.TTL))
			}
			return err
		}
		_, err := c.Export(ctx, name, func(p client.Pair) error {
			add(strings.TrimPrefix(p.Key, name), p.TTL)
			return nil
		}, client.Consistent())
		return err
	}
	var lost lostAttributes
	err := readForGuard(cmd, "the TTLs of the target", func(ctx context.Context) error {
		targets := map[string]string{}
		if err := eachTTL(ctx, to, func(suffix, ttl string) { targets[suffix] = ttl }); err != nil || len(targets) == 0 {
			return err
		}
		return eachTTL(ctx, from, func(suffix, ttl string) {
			if old, exists := targets[suffix]; exists {
				lost.addCopiedTTL(to+suffix, old, ttl)
			}
		})
	}, "force")
	if err != nil {
		return err
	}
	return lost.guard(cmd, "force", "check FROM and TO")
}
