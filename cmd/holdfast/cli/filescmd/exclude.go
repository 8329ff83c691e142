package filescmd

import (
	"fmt"
	"io/fs"
	"iter"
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

// checkExcludes rejects an --exclude pattern that matches nothing because it is a list, or has the wrong root.
// Any other pattern that matches nothing is a precaution.
func checkExcludes(cmd *cobra.Command, patterns []string, dir, prefix string, records iter.Seq[command.Record]) error {
	for _, pattern := range patterns {
		isList, isPath := strings.Contains(quotedInPattern.ReplaceAllString(pattern, ""), ","), strings.Contains(strings.TrimSuffix(pattern, "/"), "/")
		if !isList && !isPath {
			continue
		}
		filter, names := keydir.Filter{Hidden: true, Exclude: []string{pattern}}, transferableNames(dir, prefix, records)
		var advice string
		switch root, rest := findPatternRoot(filter, dir, prefix, names); {
		case slices.ContainsFunc(names, filter.Skips):
			continue
		case isList:
			advice = "repeat --exclude for each pattern"
		case root != "":
			advice = fmt.Sprintf("patterns are relative to %q, so write %q", root, "/"+rest)
		default:
			continue
		}
		if err := needFlag(cmd, "allow-unmatched", fmt.Sprintf("--exclude %q matches no file and no key", pattern), advice); err != nil {
			return err
		}
	}
	return nil
}

// findPatternRoot rewrites the pattern of filter if it starts above the top of the directory or the key prefix, or if it
// would match one of the names from further down. Otherwise root is empty.
func findPatternRoot(filter keydir.Filter, dir, prefix string, names []string) (root, rest string) {
	pattern := path.Clean(filter.Exclude[0])
	absolute, _ := filepath.Abs(dir)
	for _, top := range []string{absolute, dir, "/" + prefix} {
		for top = path.Clean(top) + "/"; top != ""; _, top, _ = strings.Cut(top, "/") {
			if rest, ok := strings.CutPrefix(pattern, top); ok && top != "/" {
				return top, rest
			}
		}
	}
	if strings.HasPrefix(pattern, "../") {
		return dir, strings.TrimLeft(pattern, "./")
	}
	if anchored := strings.HasPrefix(strings.TrimPrefix(filter.Exclude[0], "."), "/"); anchored {
		return "", ""
	}
	for _, name := range names {
		for i := range len(name) {
			if name[i] == '/' && filter.Skips(name[i+1:]) {
				return dir, name[:i+1] + pattern
			}
		}
	}
	return "", ""
}

// transferableNames returns the names of the records and of the entries under dir, except those that are always skipped.
func transferableNames(dir, prefix string, records iter.Seq[command.Record]) (names []string) {
	for r := range records {
		names = append(names, strings.TrimPrefix(r.Key, prefix))
	}
	// The command itself reports a directory that it cannot read.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error {
		names = append(names, name)
		return nil
	})
	return slices.DeleteFunc(names, keydir.Filter{Hidden: true}.Skips)
}
