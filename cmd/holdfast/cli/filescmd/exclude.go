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
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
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
		if err := needFlag(cmd, "allow-unmatched", hazard, advice); err != nil {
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
