package filescmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/document"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// checkTruncation requires --force if the plan destroys values and the source seems to have lost its end.
func checkTruncation(cmd *cobra.Command, source planSource, plan *keysync.Plan) error {
	if n := plan.Count(keysync.Delete) + plan.Count(keysync.Update); source.unfinished && n > 0 {
		hazard := fmt.Sprintf("%s may be truncated, because it lacks the line %q that kv render wrote; loading it replaces or deletes %s", source.name, origin.EndComment, units.Plural(n, "key"))
		return cliutil.Guard(cmd, "force", hazard, "check its end")
	}
	var deleted []command.Record
	for _, c := range plan.Changes {
		if c.Action == keysync.Delete {
			deleted = append(deleted, c.Old)
		}
	}
	if len(deleted) == 0 || source.endsInside == nil {
		return nil
	}
	cut := slices.IndexFunc(plan.Changes, func(c keysync.Change) bool { return source.endsInside(c.Old.Value, c.New.Value) })
	if cut < 0 {
		return nil
	}
	hazard := fmt.Sprintf("%s may be truncated, because it ends in the middle of the stored value of %q; loading it deletes %s, such as %q",
		source.name, plan.Changes[cut].Key, units.Plural(len(deleted), "key"), deleted[0].Key)
	return cliutil.Guard(cmd, "force", hazard, "check its end")
}

// checkRetyped requires --force if the plan deletes a value under one of the given prefixes, whose type the
// file changes. In YAML, one missing space or stray dash does that.
func checkRetyped(cmd *cobra.Command, file string, prefixes []string, plan *keysync.Plan) error {
	for _, c := range plan.Changes {
		for _, folder := range foldersAbove(c.Key) {
			if _, found := slices.BinarySearch(prefixes, folder); found && c.Action == keysync.Delete && document.HasValue(c.Old) {
				return cliutil.Guard(cmd, "force", fmt.Sprintf("%s changes the type of %q, which deletes keys such as %q", file, folder, c.Key), "check the syntax of that entry")
			}
		}
	}
	return nil
}

// checkOwnToken requires --allow-wider if the plan stores the secret with which the command runs.
func checkOwnToken(cmd *cobra.Command, c *client.Client, plan *keysync.Plan) error {
	const shortest = 16 // A shorter secret could be part of a value by chance.
	secret, err := c.Secret(cmd.Context())
	for _, change := range plan.Changes {
		if len(secret) >= shortest && bytes.Contains(change.New.Value, []byte(secret)) && !bytes.Contains(change.Old.Value, []byte(secret)) {
			return cliutil.Guard(cmd, "allow-wider", fmt.Sprintf("the value for %q contains this command's own token", change.Key), "remove it from the source")
		}
	}
	return err
}

// checkAttributes requires --force if the plan removes an attribute that a file cannot express.
func checkAttributes(cmd *cobra.Command, plan *keysync.Plan) error {
	var lost guard.LostAttributes
	for _, c := range plan.Changes {
		if c.Action == keysync.Update {
			lost.Add(&c.Old, c.New.Content())
		}
	}
	return lost.Check(cmd, "force", "leave them out of the source")
}

// checkEmpty holds a plan that erases values because the source, or an entry in it, is empty. That is
// what a failed template or a truncated file looks like.
func (f *planFlags) checkEmpty(cmd *cobra.Command, prefix string, source planSource, stored []command.Record, plan *keysync.Plan) error {
	if source.replaces && !f.prune && document.ReplacesAll(source.records, stored, prefix) && slices.ContainsFunc(source.records, document.HasValue) {
		return problem.New("check the file and the prefix, or add --prune --force", "nothing was changed, because %s would replace all keys under %q: one is a list, and the other a map", source.name, cmp.Or(prefix, "/"))
	}
	if f.allowEmpty {
		return nil
	}
	var blanked, pruned []string
	for _, c := range plan.Changes {
		switch {
		case !document.HasValue(c.Old) || document.HasValue(c.New):
		case c.Action == keysync.Update:
			blanked = append(blanked, c.Key)
		case f.prune:
			pruned = append(pruned, c.Key)
		}
	}
	some := func(keys []string) string { return cliutil.Printable(cliutil.Some(keys, cliutil.NamesShown)) }
	// A script may well empty its only value, such as a block list. A document that also lacks other keys looks truncated.
	onlyValue := len(source.records) == 1 && len(pruned) == 0 && (!source.replaces || len(stored) == 1)
	if erased := slices.Concat(blanked, pruned); len(erased) > 0 && !onlyValue && !slices.ContainsFunc(source.records, document.HasValue) {
		return problem.New("check its contents, or add --allow-empty", "nothing was changed, because %s has only empty values, and would erase %s", source.name, some(erased))
	}
	if source.replaces {
		if emptied := document.Emptied(source.records, stored, prefix); len(emptied) > 0 && !f.prune {
			return problem.New("remove the entry to keep those keys, or add --allow-empty to delete them", "nothing was changed, because an empty entry in %s would delete the keys under %s", source.name, cmp.Or(some(emptied), "/"))
		} else if len(emptied) > 0 {
			hazard := fmt.Sprintf("an empty entry in %s makes --prune delete all keys under %s", source.name, cmp.Or(some(emptied), "/"))
			if err := cliutil.Guard(cmd, "allow-empty", hazard, "restore its contents or remove the entry"); err != nil {
				return err
			}
		}
	}
	pruned = slices.DeleteFunc(pruned, func(key string) bool {
		return !slices.ContainsFunc(foldersAbove(key), func(folder string) bool { return source.emptyFolders[folder] })
	})
	if len(pruned) > 0 {
		hazard := fmt.Sprintf("a subdirectory of %s is empty, so --prune deletes all of its keys: %s", source.name, some(pruned))
		if err := cliutil.Guard(cmd, "allow-empty", hazard, "restore its files or remove the subdirectory"); err != nil {
			return err
		}
	}
	if len(blanked) > 0 {
		return cliutil.Guard(cmd, "allow-empty", fmt.Sprintf("%s has no value for %s, and the stored value is replaced", source.name, some(blanked)), "check its contents")
	}
	return nil
}

const (
	// previewAttribute holds the last preview of a file or directory, as JSON.
	previewAttribute = "user.holdfast.preview"
	// previewLifetime keeps a forgotten dry run from holding an unrelated deployment.
	previewLifetime = time.Hour
)

// preview identifies the state of the keys that a dry run has shown.
type preview struct {
	Cluster, Prefix string
	Revision        uint64
	Time            time.Time
}

// checkPreview records a dry run. In the real run that follows, it requires --force if the plan changes
// keys that were written in between.
func (f *planFlags) checkPreview(cmd *cobra.Command, source planSource, cluster, prefix string, plan *keysync.Plan) error {
	if f.dryRun {
		text, _ := json.Marshal(preview{cluster, prefix, f.listedAt, time.Now()}) // All of its types can be encoded.
		origin.SetFileNote(source.name, previewAttribute, string(text))
		if origin.FileNote(source.name, previewAttribute) != string(text) {
			fmt.Fprintf(cmd.ErrOrStderr(), "note: cannot record the dry run on %s, so the real run will not stop for keys that are written in between\n", source.name)
		}
		return nil
	}
	var p preview
	if json.Unmarshal([]byte(origin.FileNote(source.name, previewAttribute)), &p) != nil || p.Cluster != cluster || p.Prefix != prefix {
		return nil
	}
	var newer []string
	for _, c := range plan.Changes {
		if c.Old.ModifyRevision > p.Revision {
			newer = append(newer, c.Key)
		}
	}
	if len(newer) > 0 && time.Since(p.Time) < previewLifetime {
		hazard := fmt.Sprintf("this command replaces or deletes keys that were written after the dry run: %s", cliutil.Printable(cliutil.Some(newer, cliutil.NamesShown)))
		if err := cliutil.Guard(cmd, "force", hazard, "repeat the dry run"); err != nil {
			return err
		}
	}
	_ = unix.Removexattr(source.name, previewAttribute) // If this fails, the record expires.
	return nil
}

// checkWholeStore requires --all if a result of folderPrefix is the whole store, as "$APP/" is if the variable is unset.
func checkWholeStore(cmd *cobra.Command, prefix string) error {
	if prefix != "" {
		return nil
	}
	return cliutil.Guard(cmd, "all", `the prefix "/" selects every key`, "check for an unset shell variable")
}

// checkPruneShare objects if --prune deletes most of the existing keys or files, which is how a truncated
// source or a prefix that is too short shows.
func checkPruneShare(cmd *cobra.Command, deleted, kept int, what string) error {
	if kept == 0 || deleted <= kept { // A source that has nothing in common with its target has a stricter check.
		return nil
	}
	return cliutil.Guard(cmd, "force", fmt.Sprintf("--prune deletes %d of the %d %s", deleted, deleted+kept, what), "check that the source is complete and the prefix is right")
}
