package cli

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
	"github.com/holdfast-db/holdfast/internal/configfiles/keydir"
)

// quotedInPattern matches the escaped characters and the character classes of a pattern.
var quotedInPattern = regexp.MustCompile(`\\.|\[[^]]*]`)

// checkExcludes objects to an --exclude pattern that is a list, or that starts with the directory or
// the key prefix. It accepts the pattern if a file or one of the records really has such a name.
func checkExcludes(cmd *cobra.Command, patterns []string, dir, prefix string, records []command.Record) error {
	for _, pattern := range patterns {
		var hazard, advice string
		if strings.Contains(quotedInPattern.ReplaceAllString(pattern, ""), ",") && !excludesAny(pattern, dir, prefix, records) {
			advice, hazard = "repeat --exclude for each pattern, or write [,] for a comma in a name", fmt.Sprintf("--exclude %q is one pattern, not a list, and matches no file", pattern)
		} else if root, rest := cutPatternRoot(pattern, dir, prefix); root != "" && !excludesAny("/"+root, dir, prefix, records) {
			advice, hazard = fmt.Sprintf("write %q", "/"+rest), fmt.Sprintf("--exclude %q matches no file, because patterns are relative to %q", pattern, root)
		} else {
			continue
		}
		if err := cliutil.Guard(cmd, "", hazard, advice); err != nil {
			return err
		}
	}
	return nil
}

// cutPatternRoot splits a pattern that starts with the directory or the key prefix. Otherwise root is empty.
func cutPatternRoot(pattern, dir, prefix string) (root, rest string) {
	absolute, _ := filepath.Abs(dir)
	for _, candidate := range []string{absolute, dir, prefix} {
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
	found := slices.ContainsFunc(records, func(r command.Record) bool { return excludes(strings.TrimPrefix(r.Key, prefix)) })
	// The command itself reports a directory that it cannot read.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error {
		if found = found || excludes(name); found {
			return fs.SkipAll
		}
		return nil
	})
	return found
}
