package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

// maxTargets is the number of places that a sourceAttribute holds. A source with that many is a template for any place.
const maxTargets = 8

// targetsOf returns the places in the sourceAttribute of path.
func targetsOf(path string) []string {
	return strings.FieldsFunc(fileNote(path, sourceAttribute), func(r rune) bool { return r == '\n' })
}

// path returns the absolute path of the source's file or directory, or "" if it has none.
func (s planSource) path() string {
	path, _ := filepath.Abs(s.name)
	if s.replaces {
		path = pathOf(s.file)
	}
	if path != "" {
		path, _ = filepath.EvalSymlinks(path)
	}
	return path
}

func (o *planOrigin) noteTarget(source planSource) {
	if known := targetsOf(source.path()); len(known) < maxTargets && !slices.Contains(known, o.place()) {
		setFileNote(source.path(), sourceAttribute, strings.Join(append(known, o.place()), "\n"))
	}
}

// checkUsualTarget objects if a source that has only been stored elsewhere replaces keys. Deploying one source to several
// places looks the same, so it stops a script only if the target has a source of its own beside this one.
func (o *planOrigin) checkUsualTarget(cmd *cobra.Command, source planSource) error {
	path := source.path()
	known := targetsOf(path)
	i := slices.IndexFunc(o.changes, func(c keysync.Change) bool { return c.Action != keysync.Create })
	if i < 0 || len(known) == 0 || len(known) == maxTargets || slices.Contains(known, o.place()) || allSet(cmd, "allow-foreign") {
		return nil
	}
	const advice = "check the path, the prefix and the address"
	cluster, prefix, _ := strings.Cut(known[len(known)-1], "/")
	hazard := fmt.Sprintf("this command %ss %q, but %s has so far been stored under %q in cluster %s",
		o.changes[i].Action, o.changes[i].Key, source.name, prefix, command.ShortID(cluster))
	siblings, _ := os.ReadDir(filepath.Dir(path))
	for _, s := range siblings {
		if theirs := targetsOf(filepath.Join(filepath.Dir(path), s.Name())); slices.Contains(theirs, o.place()) && !slices.Contains(theirs, known[0]) {
			return cliutil.Guard(cmd, "allow-foreign", hazard+", and these keys come from "+s.Name(), advice)
		}
	}
	return askOrWarn(cmd, "allow-foreign", hazard, advice)
}
