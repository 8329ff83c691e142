package filescmd

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

const (
	// formerAttribute stores keydir.Former on the directory of a pull without hooks, which has no state.
	formerAttribute = "user.holdfast.former"
	formerLine      = "%q %o %d %d\n"
	// maxFormerNote leaves room for the origin, because all attributes of a directory may have to share 4 KiB.
	maxFormerNote = 1024
)

// readFormer returns the permissions that noteFormer has stored.
func (p *puller) readFormer() keydir.Former {
	former := keydir.Former{}
	for line := range strings.Lines(origin.FileNote(p.writer.Dir, formerAttribute)) {
		var name string
		var was atomicfile.Permissions
		if _, err := fmt.Sscanf(line, formerLine, &name, &was.Mode, &was.UID, &was.GID); err == nil {
			was.Path, was.Mode = p.path(name), was.Mode&fs.ModePerm // Any user who can write the directory can set the attribute.
			former[name] = &was
		}
	}
	return former
}

// noteFormer stores the permissions of as many removed entries as fit, beginning with those that are not in before.
func (p *puller) noteFormer(before keydir.Former) {
	var recent, older string
	for _, name := range slices.Sorted(maps.Keys(p.writer.Former)) {
		was := p.writer.Former[name]
		switch line := fmt.Sprintf(formerLine, name, was.Mode, was.UID, was.GID); {
		case was.HasAccessList(): // Its mode alone could give the group more rights.
		case was != before[name] && len(recent) < maxFormerNote:
			recent += line
		case len(older) < maxFormerNote:
			older += line
		}
	}
	note := (recent + older)[:min(len(recent)+len(older), maxFormerNote)]
	origin.SetFileNote(p.writer.Dir, formerAttribute, note[:strings.LastIndexByte(note, '\n')+1])
}
