package filescmd

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// maxTargets is the number of places that a origin.SourceAttribute holds. A source with that many is a template for any place.
const maxTargets = 8

// targets is the content of a origin.SourceAttribute.
type targets struct {
	// Places holds results of planOrigin.place, oldest first, and Mode is the ACL mode at the first.
	Places []string
	Mode   command.ACLMode
}

// targetsEntry is like origin.DirectoryEntry for a file's origin.SourceAttribute. Its other spelling of the name keeps the two apart.
func targetsEntry(path string) (dir, attribute string, ok bool) {
	dir, _, ok = origin.DirectoryEntry(path)
	return dir, origin.EntryAttribute + "./" + filepath.Base(path), ok
}

func targetsOf(path string) (t targets) {
	note := origin.FileNote(path, origin.SourceAttribute)
	if dir, attribute, ok := targetsEntry(path); ok && note == "" {
		note = origin.FileNote(dir, attribute)
	}
	_ = json.Unmarshal([]byte(note), &t) // without a note, there are none
	return t
}

// path returns the absolute path of the source's file or directory, or "" if it has none.
func (s planSource) path() string {
	path, _ := filepath.Abs(s.name)
	if s.replaces {
		path = origin.PathOf(s.file)
	}
	if path != "" {
		path, _ = filepath.EvalSymlinks(path)
	}
	return path
}

// noteTarget records that a source without an origin has been stored.
func (o *planOrigin) noteTarget(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, source planSource) {
	path := source.path()
	t := targetsOf(path)
	if len(t.Places) == 0 && path != "" && conn.Authenticates() {
		t.Mode = origin.SourceMode(cmd, conn, c, "")
	}
	if len(t.Places) < maxTargets && !slices.Contains(t.Places, o.place()) {
		t.Places = append(t.Places, o.place())
	}
	note := string(bytesutil.MustJSON(t))
	origin.SetFileNote(path, origin.SourceAttribute, note)
	if dir, attribute, ok := targetsEntry(path); ok {
		origin.SetEntry(dir, attribute, note)
	}
}

// checkUsualTarget checks a source that has so far been stored elsewhere like a copy from the first such place.
func (o *planOrigin) checkUsualTarget(cmd *cobra.Command, c *client.Client, source planSource) error {
	t := targetsOf(source.path())
	if len(o.changes) == 0 || len(t.Places) == 0 || len(t.Places) == maxTargets || slices.Contains(t.Places, o.place()) {
		return nil
	}
	first := *o
	first.Cluster, first.Prefix, _ = strings.Cut(t.Places[0], "/")
	if first.Mode, first.folder = t.Mode, ""; first.Cluster != o.cluster {
		if err := first.CheckExposure(cmd, c); err != nil {
			return err
		}
	}
	if err := first.CheckReaders(cmd, c, o.cluster, first.Prefix, o.target, first.sourceKeys); err != nil {
		return err
	}
	return first.checkOtherSource(cmd, source, t.Places[0])
}

// checkOtherSource objects if such a source replaces keys. Deploying one source to several places looks the same, so it
// stops a script only if the target has a source of its own nearby, which has never been stored at the usual place.
func (o *planOrigin) checkOtherSource(cmd *cobra.Command, source planSource, usual string) error {
	i := slices.IndexFunc(o.changes, func(c keysync.Change) bool { return c.Action != keysync.Create })
	if i < 0 || cliutil.AllSet(cmd, "allow-foreign") || cliutil.AllSet(cmd, "force") {
		return nil
	}
	const advice = "check the path, the prefix and the address"
	hazard := fmt.Sprintf("this command %ss %q, but %s has so far been stored under %q in cluster %s",
		o.changes[i].Action, o.changes[i].Key, source.name, o.Prefix, command.ShortID(o.Cluster))
	dir, name := filepath.Split(source.path())
	siblings, _ := filepath.Glob(filepath.Join(dir, "*"))
	cousins, _ := filepath.Glob(filepath.Join(dir, "..", "*", name))
	for _, other := range append(siblings, cousins...) {
		if theirs := targetsOf(other).Places; slices.Contains(theirs, o.place()) && !slices.Contains(theirs, usual) {
			return cliutil.Guard(cmd, "allow-foreign", hazard+", and these keys come from "+strings.TrimPrefix(other, dir), advice)
		}
	}
	return askOrWarn(cmd, "allow-foreign", hazard, advice)
}
