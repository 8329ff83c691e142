package filescmd

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/keydir"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

// quotedInPattern matches the escaped characters and the character classes of a pattern.
var quotedInPattern = regexp.MustCompile(`\\.|\[[^]]*]`)

var fileTypePattern = regexp.MustCompile(`^\*\.\w+$`)

// checkExcludes requires --allow-unmatched for an --exclude pattern that matches no file and none of the
// records. A pattern such as *.tmp only gets a note, because it is usually a precaution.
func checkExcludes(cmd *cobra.Command, patterns []string, dir, prefix string, records []command.Record) error {
	for _, pattern := range patterns {
		if excludesAny(pattern, dir, prefix, records) {
			continue
		}
		hazard, advice := fmt.Sprintf("--exclude %q matches no file and no key", pattern), "check its spelling"
		switch root, rest := cutPatternRoot(pattern, dir, prefix); {
		case strings.Contains(quotedInPattern.ReplaceAllString(pattern, ""), ","):
			advice = "repeat --exclude for each pattern"
		case root != "":
			advice = fmt.Sprintf("patterns are relative to %q, so write %q", root, "/"+rest)
		case fileTypePattern.MatchString(pattern):
			fmt.Fprintln(cmd.ErrOrStderr(), "note:", hazard)
			continue
		}
		if err := cliutil.Guard(cmd, "allow-unmatched", hazard, advice); err != nil {
			return err
		}
	}
	return nil
}

// cutPatternRoot splits a pattern that starts with the directory or the key prefix. Otherwise root is empty.
func cutPatternRoot(pattern, dir, prefix string) (root, rest string) {
	absolute, _ := filepath.Abs(dir)
	for _, candidate := range []string{absolute, dir, prefix, "/" + prefix} {
		candidate = path.Clean(candidate) + "/"
		if after, ok := strings.CutPrefix(path.Clean(pattern), candidate); ok {
			return candidate, after
		}
	}
	return "", pattern
}

// excludesAny reports whether pattern excludes one of the records, or a name under dir.
func excludesAny(pattern, dir, prefix string, records []command.Record) bool {
	with, without := keydir.Filter{Hidden: true, Exclude: []string{pattern}}, keydir.Filter{Hidden: true}
	excludes := func(name string) bool { return with.Skips(name) && !without.Skips(name) }
	// A pattern such as .git names files that are always skipped.
	found := without.Skips(pattern) || slices.ContainsFunc(records, func(r command.Record) bool { return excludes(strings.TrimPrefix(r.Key, prefix)) })
	// The command itself reports a directory that it cannot read.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error {
		if found = found || excludes(name); found {
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// excludeAttribute holds the --exclude patterns of the last kv sync of a directory, one per line.
const excludeAttribute = "user.holdfast.exclude"

// checkEarlierExcludes requires --force to change a key whose file was excluded by the last sync or pull of a directory that contains it.
func checkEarlierExcludes(cmd *cobra.Command, dir, prefix string, plan *keysync.Plan) error {
	root, _ := filepath.Abs(dir)
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil // the source is a document
	}
	patterns := map[string][]string{} // by directory
	for _, change := range plan.Changes {
		file := filepath.Join(root, strings.TrimPrefix(change.Key, prefix))
		for parent := filepath.Dir(file); parent != "/"; parent = filepath.Dir(parent) {
			if patterns[parent] == nil {
				patterns[parent] = append(strings.Split(origin.FileNote(parent, excludeAttribute), "\n"), origin.OfDirectory(parent).Filter.Exclude...)
			}
			for _, pattern := range patterns[parent] {
				excludes := func(path string) bool {
					name, inside := strings.CutPrefix(path, parent+"/")
					return inside && pattern != "" && keydir.Filter{Hidden: true, Exclude: []string{pattern}}.Skips(name)
				}
				if excludes(file) && !excludes(root) { // naming an excluded directory is no mistake
					hazard := fmt.Sprintf("this command %ss %q, which the last sync or pull of %s excluded", change.Action, change.Key, parent)
					return cliutil.Guard(cmd, "force", hazard, "add --exclude "+cliutil.ShellQuote(pattern))
				}
			}
		}
	}
	return nil
}

// checkPulledExcludes requires --force if a pull writes a file that the last pull of its prefix to that directory excluded.
func checkPulledExcludes(cmd *cobra.Command, w *keydir.Writer, records []command.Record) error {
	last := origin.OfDirectory(w.Dir)
	for _, pattern := range last.Filter.Exclude {
		filter := keydir.Filter{Hidden: true, Exclude: []string{pattern}}
		for _, r := range records {
			name := strings.TrimPrefix(r.Key, w.Prefix)
			if last.Prefix == w.Prefix && filter.Skips(name) && !w.Filter.Skips(name) {
				return cliutil.Guard(cmd, "force", fmt.Sprintf("this command writes %q, which the last pull to %s excluded", r.Key, w.Dir), "add --exclude "+cliutil.ShellQuote(pattern))
			}
		}
	}
	return nil
}

// noteExcludes records the patterns of a sync. Unless it replaces them, it keeps the earlier ones, which a later --prune needs.
func noteExcludes(source planSource, replaces bool) {
	patterns := slices.Clone(source.filter.Exclude)
	for pattern := range strings.SplitSeq(origin.FileNote(source.name, excludeAttribute), "\n") {
		if !replaces && pattern != "" && !slices.Contains(patterns, pattern) {
			patterns = append(patterns, pattern)
		}
	}
	origin.SetFileNote(source.name, excludeAttribute, strings.Join(patterns, "\n"))
}
