package backupcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/app/cli/consistency"
	"github.com/holdfast-db/holdfast/internal/app/cli/display"
	"github.com/holdfast-db/holdfast/internal/app/cli/review"
	"github.com/holdfast-db/holdfast/internal/feature/backup"
	"github.com/holdfast-db/holdfast/internal/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// unseenWrites describes the later writes that cannot be conflicts, because the cluster has not recorded them.
const unseenWrites = "a later write that changed nothing is shown as a conflict only if it was made within 30 days after " +
	"the promotion or the detection of the rollback, the key was not locked, and all members had been upgraded; " +
	"kv sync, kv load and copies skip unchanged keys, so repeat any that have run since"

// recovery holds the flags and the state of one run of journal recover.
type recovery struct {
	conn               cliutil.Conn
	files              JournalFlags
	prefix             string
	after              uint64
	dryRun, yes, force bool
	permanent          bool

	locks    LostLocks
	required lostRequirements
	// whole holds the end of each timeline whose lost changes have all been read, and affect only keys.
	whole []command.PointInTime
	// skipped holds the quoted keys whose lost changes --after-rev excludes.
	skipped []string
	// elsewhere is as in snapfile.SourceLocks for the last lost timeline, which this source has up to the revision end.
	elsewhere map[string][]string
	end       uint64
	effects   command.Plan
}

func newJournalRecover() *cobra.Command {
	var f recovery
	cmd := &cobra.Command{
		Use:   "recover LOCATION",
		Short: "Recover writes that were lost in a site promotion",
		Long: `After a site promotion, the backup or a journal may have writes that never
reached the new home site. This command finds them, shows them, and writes them
to the cluster as new changes. LOCATION can also be a set-aside file, which
"holdfast rejoin" or a node has saved.

Each key gets the last state that it had at the old home site. A key that has
also been changed at the new home site is a conflict, and is kept unless you use
--force. Locked keys are always kept. Keys are written one by one, so you can
repeat the command to recover the rest. Changes to tokens and settings are
listed, but not recovered, except for prefixes that "holdfast backup require"
has added. If a journal shows locks that were acquired in the lost writes, the
command names them, and pauses locks until their holders have had time to stop.

After a cluster's disks were rolled back, specify the abandoned timeline with
--timeline.

Exit status: 0 if everything is recovered, 1 if conflicts remain or the request
was rejected, 2 if the recovery was interrupted.`,
		Example: "  holdfast backup journal recover /srv/journal --dry-run",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.files.Location = args[0]; cmd.Flags().Changed("prefix") {
				if err := CheckPrefix(cmd, f.prefix, nil); err != nil {
					return err
				}
			}
			return WithKeyRemedy(f.run(cmd))
		},
	}
	f.conn.Add(cmd)
	f.conn.AddReason(cmd)
	f.files.AddIdentity(cmd)
	f.files.AddTimeline(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.prefix, "prefix", "", "key prefix to recover (default: all keys)")
	flags.Var((*positiveFlag)(&f.after), "after-rev", "last revision of the timeline that the cluster still has (default: found from its history)")
	flags.Bool("all", false, AllHelp)
	review.AddFlags(cmd, review.Released{"allow-foreign": {command.EffectMismatch}, "allow-permanent": {command.EffectLifetime}, "": {command.EffectOverwrite}})
	flags.BoolVar(&f.dryRun, "dry-run", false, "list the changes without applying them")
	flags.BoolVar(&f.force, "force", false, "also overwrite keys that were changed at the new home site")
	flags.BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func (f *recovery) run(cmd *cobra.Command) error {
	ctx := cmd.Context()
	f.permanent = review.Allowed(cmd).Has(command.EffectLifetime)
	f.conn.Reason = cmp.Or(f.conn.Reason, "journal recover")
	c, err := f.conn.Open()
	if err != nil {
		return err
	}
	lost, incomplete := map[string]*LostKey{}, error(nil)
	if info, statErr := os.Stat(f.files.Location); statErr == nil && !info.IsDir() {
		incomplete, err = f.readSetAside(cmd, c, lost)
	} else {
		incomplete, err = f.readJournal(cmd, c, lost)
	}
	if err != nil {
		return err
	}
	if len(f.elsewhere) > 0 {
		incomplete = cmp.Or(incomplete, f.checkOtherJournals(cmd, c))
	}
	keys := slices.AppendSeq([]*LostKey{}, maps.Values(lost))
	slices.SortFunc(keys, func(a, b *LostKey) int { return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Key, b.Key)) })
	if len(keys) == 0 && f.prefix != "" {
		return problem.New("check the prefix, or omit it", "none of these revisions changes a key that begins with %q", f.prefix)
	}
	for _, k := range keys {
		if err := k.Compare(ctx, c, f.force); err != nil {
			return err
		}
	}
	if err := ValidateLost(ctx, c, keys...); err != nil {
		return err
	}
	f.keepLaterRecoveries(cmd, c, keys)
	f.conn.Reason = markRecovered(f.conn.Reason, f.end, keys)
	c.Close()
	if c, err = f.conn.Open(); err != nil {
		return err
	}
	writes, conflicts := CountLost(keys)
	if !f.conn.JSON {
		if err := PrintLost(cmd, keys); err != nil {
			return err
		}
	}
	if writes > 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", unseenWrites)
	}
	f.locks.Describe(cmd)
	if !f.required.compare(cmd, c) {
		f.whole = nil
	}
	var action string
	if writes+len(f.required) > 0 || f.locks.needPause() {
		action = f.describe(writes)
		if err := CheckPrefix(cmd, cmp.Or(f.prefix, "/"), slices.Sorted(maps.Keys(lost))); err != nil {
			return err
		}
	}
	if err := f.confirm(cmd, c, keys, action); err != nil {
		return err
	}
	if !f.dryRun && action != "" {
		if err := f.locks.ExtendPause(cmd, c); err != nil {
			return err
		}
		if err := f.required.restore(cmd, c); err != nil {
			incomplete, f.whole = cmp.Or(incomplete, err), nil
		}
		for _, k := range keys {
			planned := k.Conflict
			if err := k.Write(ctx, c); err != nil {
				return cliutil.WithStatus(cliutil.ExitUnavailable, problem.New("run the same command again to finish", "the recovery was interrupted at %q: %w", k.Key, err))
			}
			if k.Conflict != planned {
				cliutil.Warner(cmd)(fmt.Sprintf("%q was not recovered: %s", k.Key, k.Conflict))
			}
		}
		writes, conflicts = CountLost(keys)
	}
	for _, k := range keys {
		if k.Action == "none" && !k.Ephemeral && !f.dryRun {
			if err := consistency.AwaitRequired(ctx, cmd, c, k.Key); err != nil {
				return err
			}
		}
	}
	verb := "recovered"
	if f.dryRun {
		verb = "would recover"
	} else if conflicts == 0 {
		f.acknowledge(cmd, c)
	}
	if err := f.conn.Line(cmd, keys, "%s %s; %s", verb, units.Plural(writes, "key"), units.Plural(conflicts, "conflict")); err != nil || f.dryRun || conflicts == 0 {
		return cmp.Or(err, incomplete)
	}
	if incomplete != nil {
		cliutil.Warner(cmd)(incomplete.Error())
	}
	remedy := "use --force to overwrite the keys that are not locked"
	if slices.ContainsFunc(keys, func(k *LostKey) bool { return k.Invalid }) {
		remedy = InvalidRemedy + "; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *LostKey) bool { return k.Conflict == conflictMaybeEphemeral }) {
		remedy = "if a key that was locked must outlast its session, recover it with --prefix and --allow lifetime; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *LostKey) bool { return k.Conflict == conflictSemaphore }) {
		remedy = "a semaphore's clients write its list of holders again, so it needs no action; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *LostKey) bool { return k.Conflict == command.ConflictLocked }) {
		remedy = "run the command again once the sessions of the locked keys have expired or been destroyed; --force overwrites only the other keys"
	}
	if slices.ContainsFunc(keys, func(k *LostKey) bool { return k.Conflict == conflictOutdated }) {
		remedy = "recover from the backup, journal or file with the latest writes instead; --force would undo those writes, so limit it with --prefix to keys that only this source has"
	}
	if slices.ContainsFunc(keys, func(k *LostKey) bool { return k.recovered && k.Conflict != conflictOutdated }) {
		remedy = "the keys that an earlier run recovered need no action, and --force would undo their newer changes; resolve any other conflict by hand, or run the command again once its lock has ended"
	}
	return problem.New(remedy, "kept %s", units.Plural(conflicts, "conflict"))
}

// confirm shows the effects of the recovery, and asks once.
func (f *recovery) confirm(cmd *cobra.Command, c *client.Client, keys []*LostKey, action string) error {
	for _, k := range keys {
		if k.unverified && k.Conflict == "" && k.Action != "none" {
			f.effects.Note(command.EffectOverwrite, "lost keys may have been deleted or renewed since, which only an upgraded voter or learner can show", k.Key)
		}
	}
	f.effects.Enforced = len(f.effects.Effects) > 0 && review.IsEnforced(cmd.Context(), c)
	_, err := review.Confirm(cmd, f.effects, action)
	return err
}

// describe returns the action that the user must confirm.
func (f *recovery) describe(writes int) string {
	action := "change " + units.Plural(writes, "key")
	if len(f.required) > 0 {
		action += " and require journals"
	}
	if f.locks.needPause() {
		action += " and pause locks"
	}
	return action
}

// acknowledge clears the warning about the unrecovered writes of each journal that has no other losses.
func (f *recovery) acknowledge(cmd *cobra.Command, c *client.Client) {
	b, _ := c.Backup(cmd.Context()) // the token may only have access to keys, and then the warning stays
	for _, l := range b.Unrecovered {
		sameSource := func(o command.Loss) bool { return o.Name == l.Name }
		remains := func(o command.Loss) bool {
			return sameSource(o) && !slices.ContainsFunc(f.whole, func(m command.PointInTime) bool { return m.Revision == o.Last.Revision && m.Time.Equal(o.Last.Time) })
		}
		moving := l.Name == command.BackupJournal && len(b.UnrecordedMoves) > 0
		if !moving && !slices.ContainsFunc(b.Losses, sameSource) && !slices.ContainsFunc(b.Unrecovered, remains) {
			if _, err := c.AcknowledgeLosses(cmd.Context(), l.Name); err == nil {
				continue
			}
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", AcknowledgeAdvice(l))
	}
}

// AcknowledgeAdvice tells the user how to acknowledge lost writes.
func AcknowledgeAdvice(l command.Loss) string {
	return fmt.Sprintf("once you need no more of the lost writes in %s, run holdfast backup acknowledge %s", l.Label(), l.Name)
}

// readJournal adds the keys that the journal changed after each fork to the map lost. The result
// incomplete describes lost changes that the journal no longer has.
func (f *recovery) readJournal(cmd *cobra.Command, c *client.Client, lost map[string]*LostKey) (incomplete, err error) {
	ctx := cmd.Context()
	r, err := f.files.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if !r.NeedsSalvage() { // a salvage reads all files
		if incomplete, err = f.readForks(cmd, c, r, lost); !errors.Is(err, command.ErrJournal) || len(r.Skipped) == 0 {
			return incomplete, err
		}
		clear(lost)
		f.locks, f.required, f.whole, f.skipped, r.Timeline = LostLocks{}, nil, nil, nil, f.files.Timeline
	}
	if err := r.Salvage(ctx, c, oldestInHistory(ctx, c)); err != nil {
		return nil, err
	}
	return f.readForks(cmd, c, r, lost)
}

// readForks implements readJournal for the files that r can reach.
func (f *recovery) readForks(cmd *cobra.Command, c *client.Client, r *journal.Reader, lost map[string]*LostKey) (incomplete, err error) {
	ctx := cmd.Context()
	forks, err := f.findForks(cmd, c, r)
	if err != nil {
		return nil, err
	}
	for _, fork := range forks { // oldest first, so that each key ends up with its latest state
		settings, err := f.readLost(ctx, r, fork, lost)
		if err != nil {
			return nil, err
		}
		span := fork.Span
		fmt.Fprintf(cmd.ErrOrStderr(), "timeline %d has %s after revision %d, up to %s\n", span.Timeline.Number,
			units.Plural(span.Last.Revision-fork.Revision, "revision"), fork.Revision, display.ZonedTime(span.Last.Time))
		if len(settings) > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: these also changed, and are not recovered: %s\n", cliutil.Printable(strings.Join(settings, "; ")))
		}
		if reached := r.Quarantined(span.Timeline); reached > span.Last.Revision {
			incomplete = problem.New("to recover them, copy the missing or corrupt files from elsewhere",
				"revisions %d to %d of timeline %d are not recovered, because they are quarantined, and the first of them is missing or corrupt", span.Last.Revision+1, reached, span.Timeline.Number)
		} else if d := r.DepartureFrom(span); d != nil {
			incomplete = departureError(d)
		} else if len(settings) == 0 && f.prefix == "" && f.after == 0 {
			f.whole = append(f.whole, span.Last)
		}
	}
	if slices.Sort(f.skipped); len(f.skipped) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: --after-rev leaves out lost writes to %s, and any lost deletes and locks up to that revision; holdfast backup journal print shows the values\n",
			cliutil.Some(slices.Compact(f.skipped), cliutil.StepsShown))
	}
	return incomplete, nil
}

// readLost finds the keys that the journal changed after the fork, and adds them to the map lost.
// It returns the names of the tokens and settings that were also changed, and the restrictions among those changes.
func (f *recovery) readLost(ctx context.Context, r *journal.Reader, fork fork, lost map[string]*LostKey) (settings []string, err error) {
	others := map[string]bool{}
	var (
		kept, latest           backup.SettingValues
		locks                  *journal.Locks
		keptLongest            time.Duration
		keptRequired, required []command.JournalRequirement
	)
	err = r.Tolerate(func() error {
		kept, latest = backup.SettingValues{}, backup.SettingValues{}
		locks, keptRequired, required = journal.NewLocks(), nil, nil
		collect := snapfile.MarkEphemeral(func(c *command.Change) error {
			latest.Apply(c)
			key := c.Record.Key
			switch name, isSetting := strings.CutPrefix(key, store.SpaceSettings); {
			case isSetting && name == command.SettingRequiredJournals:
				if required = nil; !c.Deleted && json.Unmarshal(c.Record.Value, &required) != nil {
					others["the required journals"] = true
				}
				if c.At.Revision <= fork.Revision {
					keptRequired = required
				}
			case isSetting && name == command.SettingBackup && c.At.Revision > fork.Revision:
				others["the backup's settings"] = true
			case isSetting && name == command.SettingTLS && c.At.Revision > fork.Revision:
				others["whether TLS between nodes is required"] = true
			case c.At.Revision <= fork.Revision:
				kept.Apply(c)
			case isSetting && restore.Restorable(key) && !strings.HasPrefix(name, command.SettingsOfUses):
				if strings.HasPrefix(name, command.SettingsOfTokens) {
					name = "ACL tokens, policies or roles"
				}
				others[strings.Clone(name)] = true
			case key[0] != 0 && strings.HasPrefix(key, f.prefix):
				k := &LostKey{Key: strings.Clone(key), Action: "put", Revision: c.At.Revision, fork: min(fork.kept, fork.Revision), Last: command.Record{Value: bytes.Clone(c.Record.Value), Flags: c.Record.Flags, TTL: c.Record.TTL}}
				if earlier := lost[k.Key]; earlier != nil && earlier.fork == k.fork {
					k.shared, k.settled = earlier.shared, earlier.settled
				}
				k.Last.Session, k.Ephemeral = strings.Clone(c.Record.Session), c.Record.Session == command.EphemeralSession
				if c.Deleted {
					k.Action, k.Expired = "delete", bytes.Equal(c.Author, command.ExpiryAuthor)
				}
				k.addTo(lost)
			}
			return nil
		})
		_, err := r.ReplayLocks(ctx, fork.Point, fork.Span.Last.Revision, locks, func(c *command.Change) error {
			if c.At.Revision <= fork.Revision {
				keptLongest = locks.Longest
			}
			return collect(c)
		})
		if err != nil {
			return err
		}
		_, err = r.Replay(ctx, fork.Point, fork.Revision, &f.prefix, func(c *command.Change) error {
			if k := lost[c.Record.Key]; k != nil && !k.settled {
				if k.shared = c.At.Revision; c.Deleted {
					k.shared = 0
				}
			} else if k == nil && fork.found > 0 && c.At.Revision > fork.found {
				f.skipped = append(f.skipped, strconv.Quote(c.Record.Key))
			}
			return nil
		})
		return err
	})
	for _, k := range lost {
		k.settled = true
	}
	if err != nil {
		return nil, err
	}
	source := snapfile.SourceLocks{Elsewhere: r.MetElsewhere(required)}
	f.elsewhere, f.end = source.Under(f.prefix).Elsewhere, fork.Span.Last.Revision
	f.locks.Cause += fmt.Sprintf("%d-%.16s ", fork.Revision, fork.Span.Last.Lineage)
	f.locks.add(locks, fork, keptLongest)
	return slices.Concat(slices.Sorted(maps.Keys(others)), latest.RestrictionsSince(kept), f.required.add(keptRequired, required, f.prefix)), nil
}

// CountLost counts the keys that need a write, and those with a conflict.
func CountLost(keys []*LostKey) (writes, conflicts int) {
	for _, k := range keys {
		if k.Conflict != "" {
			conflicts++
		} else if k.Action != "none" {
			writes++
		}
	}
	return writes, conflicts
}

// PrintLost prints the planned action for each key.
func PrintLost(cmd *cobra.Command, keys []*LostKey) error {
	return cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
		for _, k := range keys {
			line := fmt.Sprintf("%-8s %s", k.Action, k.Key)
			if k.Action == "put" {
				line += " = " + strconv.Quote(display.Excerpt(k.Last.Value)) + ttlSuffix(k.Last.TTL)
			}
			switch {
			case k.Conflict != "":
				line = fmt.Sprintf("CONFLICT %s  kept, %s", k.Action+line[8:], k.Conflict)
				if k.recovered {
					line += " (an earlier run recovered it)"
				}
			case k.Ephemeral && k.Action == "delete":
				line += "  ends with its session"
			case k.Ephemeral:
				line = fmt.Sprintf("%-8s %s  ends with its session", "skip", k.Key)
			case k.Action == "none" && k.Expired && k.Current > 0:
				line = fmt.Sprintf("%-8s %s  expired in the lost writes, and keeps its TTL here", "skip", k.Key)
			case k.Action == "none":
				continue
			}
			fmt.Fprintln(w, cliutil.Printable(line))
		}
		return nil
	})
}
