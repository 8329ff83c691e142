package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/transfer"
	"github.com/holdfast-db/holdfast/internal/transfer/foreign"
)

const allKeysHelp = "confirm an empty prefix, which selects all keys, or one such as app that matches both app/ and apple/"

// checkEmptyPrefix requires --all if the command was given an empty prefix, as an argument or in a flag.
// If implied is true, a prefix that was left out counts as empty too.
func checkEmptyPrefix(cmd *cobra.Command, implied bool) error {
	flags := cmd.Flags()
	emptyFlag := func(name string) bool { return flags.Changed(name) && isEmpty(flags.Lookup(name)) }
	if implied || slices.Contains(flags.Args(), "") || emptyFlag("prefix") || emptyFlag("from-prefix") {
		return cliutil.Guard(cmd, "all", "the prefix is empty, which means the whole store", "check for an unset shell variable")
	}
	return nil
}

// checkJobSlashes requires --all if a job copies or deletes the keys of a prefix that lacks its slash.
// The argument c is the cluster that runs the job, or nil. If that is the source, its keys decide.
// Other stores are not listed, because they may be reachable only from a node.
func checkJobSlashes(cmd *cobra.Command, c *client.Client, spec *command.JobSpec) error {
	if spec.Kind == command.JobCompare || len(spec.Keys) > 0 {
		return nil
	}
	var unlisted []command.Endpoint
	if c == nil || !spec.From.Local() {
		unlisted = append(unlisted, spec.From)
	} else if err := checkMissingSlash(cmd, c, spec.From.Prefix, "all"); err != nil {
		return err
	}
	if spec.Prunes() {
		unlisted = append(unlisted, spec.To...)
	}
	for _, e := range unlisted {
		if lacksSlash(e.Prefix) {
			return cliutil.Guard(cmd, "all", fmt.Sprintf("the prefix %q also matches keys such as %q", e.Prefix, e.Prefix+"2/key"), "end it with a slash")
		}
	}
	return nil
}

// checkExceptList objects to a value of --except that looks like a list. Keys may contain commas, so a
// comma counts only after a slash or before the source's prefix.
func checkExceptList(cmd *cobra.Command, source, except string) error {
	rest := strings.TrimPrefix(except, source)
	if !strings.Contains(rest, "/,") && !strings.Contains(rest, ","+source) && !strings.Contains(rest, ", "+source) {
		return nil
	}
	return cliutil.Guard(cmd, "", fmt.Sprintf("--except %q is one prefix, not a list", except),
		"repeat --except for each prefix, or unset "+cliutil.StrictVariable+" if the comma is part of a key")
}

// exportExtent estimates the prefix that a key export covers, because the format does not record it.
type exportExtent struct {
	path   string
	prefix string // the prefix that was read from the file
	// shared is the longest run of whole segments with which all keys continue after prefix.
	shared  string
	hasKeys bool
}

func (e *exportExtent) add(key string) {
	parent := func(s string) string { return s[:strings.LastIndexByte(s, '/')+1] }
	if !e.hasKeys {
		e.shared, e.hasKeys = parent(key), true
	}
	for !strings.HasPrefix(key, e.shared) {
		e.shared = parent(strings.TrimSuffix(e.shared, "/"))
	}
}

// checkExportExtent requires --allow-empty if a repair would delete keys that its export file may never have covered.
func (d *directTask) checkExportExtent(ctx context.Context) error {
	e := &d.export
	if e.shared == "" || !d.Spec.Prunes() || d.Spec.AllowEmpty {
		return nil
	}
	for i, target := range d.To {
		outside, err := transfer.FirstOutside(ctx, target, e.shared)
		if err != nil {
			return err
		}
		if outside == nil {
			continue
		}
		hazard := fmt.Sprintf("%s has only keys that begin with %q, so the repair deletes all others, such as %q", e.path, e.prefix+e.shared, d.Spec.To[i].Prefix+outside.Key)
		if err := cliutil.Guard(d.report.cmd, "allow-empty", hazard, "limit the repair to that prefix"); err != nil {
			return err
		}
	}
	return nil
}

// confirmEmptySave is called before an export without keys is saved to path. It warns or
// asks if that replaces a file that has keys, which may be their last copy.
func confirmEmptySave(cmd *cobra.Command, path string) error {
	if !fileHasKeys(path) {
		return nil
	}
	return cliutil.Guard(cmd, "yes", fmt.Sprintf("there are no keys to save, but the previous %s has keys", path), "check the address and the prefix")
}

// confirmEmptySnapshot is like confirmEmptySave, but also stops a script. A scheduled save would
// otherwise destroy the last snapshot file while a lost cluster is being rebuilt.
func confirmEmptySnapshot(cmd *cobra.Command, path string) error {
	if !fileHasKeys(path) {
		return nil
	}
	yes, _ := cmd.Flags().GetBool("yes")
	cliutil.Warner(cmd)(fmt.Sprintf("there are no keys to save, but the previous %s has keys", path))
	return cliutil.Confirm(cmd, yes, "replace it with a file without keys")
}

// fileHasKeys reports whether path is a readable export or snapshot file with at least one key.
func fileHasKeys(path string) (found bool) {
	if info, err := os.Stat(path); path == "-" || err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	_, _ = readKeys(f, foreign.Names{}, func(transfer.Item) error {
		found = true
		return errors.New("one key is enough")
	})
	return found
}
