package journal

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Timeline names a history without a break. A writer begins the next one when the cluster does not go on from where the
// journal ends: after a restore, a promotion, or an absence longer than history.
type Timeline struct {
	Epoch, Number uint64
	// Start is the revision of its first base, which tells apart those that two writers began at once.
	Start uint64
}

func (t Timeline) compare(o Timeline) int {
	return cmp.Or(cmp.Compare(t.Epoch, o.Epoch), cmp.Compare(t.Number, o.Number), cmp.Compare(t.Start, o.Start))
}

// The kinds of files. Marks are empty, and have the name of a base.
const (
	kindBase    = "base"
	kindSegment = "segment"
	// markerOldest says that all before the base is dropped on purpose.
	markerOldest = "oldest"
	// markerResumed says that an operator knows of the gap before the base.
	markerResumed = "resumed"
	// markerRecipients, with a digest of public keys, says for which the base is encrypted: age does not tell.
	markerRecipients = "for-"
)

// File is what the name of a file says.
type File struct {
	Object
	Kind     string
	Timeline Timeline
	// From is the revision before a segment's first, or before a base's.
	From      uint64
	To        command.Moment
	Encrypted bool
	sum       string
}

const timeInNames = "20060102T150405.000000000Z"

var namePattern = regexp.MustCompile(`^(.{1,8})-e(\d+)-t(\d+)\.(\d+)-(\d+)-(\d+)-([0-9T.]+Z)-(\d+)s-([0-9a-f]{32})-([0-9a-f]{16})\.([a-z0-9-]+)(\.age)?$`)

// stem is the name before the checksum.
func (f *File) stem() string {
	return fmt.Sprintf("%s-e%d-t%d.%d-%012d-%012d-%s-%ds-%s", f.To.Cluster, f.Timeline.Epoch, f.Timeline.Number, f.Timeline.Start,
		f.From, f.To.Revision, f.To.Time.UTC().Format(timeInNames), time.Duration(f.To.Stamp)/time.Second, f.To.Lineage)
}

// checksum ends the hash of the file's contents. It covers the name too, so a file under another name is a damaged one.
func (f *File) checksum(contents hash.Hash) string {
	_, _ = io.WriteString(contents, f.stem())
	return hex.EncodeToString(contents.Sum(nil)[:8])
}

// name gives the file its name.
func (f *File) name(contents hash.Hash) {
	f.sum = f.checksum(contents)
	if f.Name = f.as(f.Kind); f.Encrypted {
		f.Name += ".age"
	}
}

func (f *File) as(kind string) string { return f.stem() + "-" + f.sum + "." + kind }

func hashOf(b []byte) hash.Hash {
	h := sha256.New()
	bytesutil.WriteLarge(h, b)
	return h
}

// parseName reads the name of a file; ok is false for one that is no part of a journal. It accepts a name whose case
// has changed, as happens in copies on some file systems.
func parseName(o Object) (f File, ok bool) {
	if f, ok = parseNameAs(o, o.Name); !ok {
		f, ok = parseNameAs(o, restoreCase(o.Name))
	}
	return f, ok && (f.hasChanges() || f.Size == 0)
}

func (f *File) hasChanges() bool { return f.Kind == kindBase || f.Kind == kindSegment }

var lowerCaseTime = regexp.MustCompile(`-(\d{8})t([0-9.]+)z-`)

func restoreCase(name string) string {
	return lowerCaseTime.ReplaceAllString(strings.ToLower(name), "-${1}T${2}Z-")
}

// misnamedPattern finds the beginning of a journal file's name within another name, such as "Copy of NAME" or "NAME.gz".
var misnamedPattern = regexp.MustCompile(`(?i)[0-9a-f]{8}-e(\d+)-t(\d+)\.(\d+)-(\d{12,})-(\d{12,})-`)

// parseMisnamed recognizes a base or segment that has been renamed. Only its timeline and revisions are filled in.
func parseMisnamed(o Object) (f File, ok bool) {
	m := misnamedPattern.FindStringSubmatch(o.Name)
	if m == nil || o.Size == 0 || strings.HasPrefix(o.Name, quarantinePrefix) {
		return f, false
	}
	return File{Object: o, Kind: "renamed file", Timeline: Timeline{parseNumber(m[1]), parseNumber(m[2]), parseNumber(m[3])}, From: parseNumber(m[4]), To: command.Moment{Revision: parseNumber(m[5])}}, true
}

func parseNameAs(o Object, name string) (f File, ok bool) {
	m := namePattern.FindStringSubmatch(name)
	if m == nil {
		return f, false
	}
	at, _ := time.Parse(timeInNames, m[7]) // what is not read right gives another stem
	f = File{
		Object: o, Kind: m[11], Timeline: Timeline{parseNumber(m[2]), parseNumber(m[3]), parseNumber(m[4])}, From: parseNumber(m[5]), Encrypted: m[12] != "", sum: m[10],
		To: command.Moment{Cluster: m[1], Epoch: parseNumber(m[2]), Revision: parseNumber(m[6]), Lineage: m[9], Time: at, Stamp: command.Stamp(parseNumber(m[8]) * uint64(time.Second))},
	}
	return f, strings.HasPrefix(name, f.stem())
}

// corruptError is the error for a file that is not what its name says.
func (f *File) corruptError(format string, args ...any) error {
	return command.ErrJournal.With("%s: %s", f.Name, fmt.Sprintf(format, args...))
}

// parseNumber parses digits that a name pattern has matched.
func parseNumber(digits string) uint64 {
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n
}
