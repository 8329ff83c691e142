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

// Timeline identifies an unbroken sequence of revisions. A writer starts a new timeline when the
// cluster's history does not continue from the end of the journal. This happens after a restore,
// after a site promotion, and when the writer was down for longer than history is retained.
type Timeline struct {
	Epoch, Number uint64
	// Start is the revision of the timeline's first base. It distinguishes timelines that two
	// writers started concurrently.
	Start uint64
}

func (t Timeline) compare(o Timeline) int {
	return cmp.Or(cmp.Compare(t.Epoch, o.Epoch), cmp.Compare(t.Number, o.Number), cmp.Compare(t.Start, o.Start))
}

// These are the kinds of journal files. A marker is an empty file that is named like a base, but
// with another extension.
const (
	kindBase    = "base"
	kindSegment = "segment"
	// markerOldest records that all files before the base have expired and are deleted on purpose.
	markerOldest = "oldest"
	// markerResumed records that an operator has accepted the gap before the base.
	markerResumed = "resumed"
	// markerRecipients, followed by a digest of public keys, records which keys the base is
	// encrypted for. The age format does not reveal this.
	markerRecipients = "for-"
)

// File describes a journal file. All fields except Size are parsed from the file's name.
type File struct {
	Object
	Kind     string
	Timeline Timeline
	// From is the revision that precedes a segment's first revision. For a base, it is the revision
	// that preceded the base's own revision in the cluster. To is the point at which the file ends.
	From      uint64
	To        command.PointInTime
	Encrypted bool
	sum       string
}

const timeInNames = "20060102T150405.000000000Z"

var namePattern = regexp.MustCompile(`^(.{1,8})-e(\d+)-t(\d+)\.(\d+)-(\d+)-(\d+)-([0-9T.]+Z)-(\d+)s-([0-9a-f]{32})-([0-9a-f]{16})\.([a-z0-9-]+)(\.age)?$`)

// stem returns the part of the file's name that precedes the checksum.
func (f *File) stem() string {
	return fmt.Sprintf("%s-e%d-t%d.%d-%012d-%012d-%s-%ds-%s", f.To.Cluster, f.Timeline.Epoch, f.Timeline.Number, f.Timeline.Start,
		f.From, f.To.Revision, f.To.Time.UTC().Format(timeInNames), time.Duration(f.To.Stamp)/time.Second, f.To.Lineage)
}

// checksum returns the file's checksum, given the running hash of its contents. The checksum also
// covers the stem, so a file with an altered name is detected as corrupt.
func (f *File) checksum(contents hash.Hash) string {
	_, _ = io.WriteString(contents, f.stem())
	return hex.EncodeToString(contents.Sum(nil)[:8])
}

// name sets the file's checksum and name, given the running hash of its contents.
func (f *File) name(contents hash.Hash) {
	f.sum = f.checksum(contents)
	f.Name = f.as(f.Kind)
	if f.Encrypted {
		f.Name += ".age"
	}
}

func (f *File) as(kind string) string { return f.stem() + "-" + f.sum + "." + kind }

func hashOf(b []byte) hash.Hash {
	h := sha256.New()
	bytesutil.WriteLarge(h, b)
	return h
}

// parseName parses the name of a journal file. ok is false if o is not part of a journal. A name
// whose case has changed is accepted, because copying to some file systems has that effect.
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
	return File{
		Object:   o,
		Kind:     "renamed file",
		Timeline: Timeline{parseNumber(m[1]), parseNumber(m[2]), parseNumber(m[3])},
		From:     parseNumber(m[4]),
		To:       command.PointInTime{Revision: parseNumber(m[5])},
	}, true
}

func parseNameAs(o Object, name string) (f File, ok bool) {
	m := namePattern.FindStringSubmatch(name)
	if m == nil {
		return f, false
	}
	at, _ := time.Parse(timeInNames, m[7]) // a parse error fails the stem check below
	f = File{
		Object:    o,
		Kind:      m[11],
		Timeline:  Timeline{parseNumber(m[2]), parseNumber(m[3]), parseNumber(m[4])},
		From:      parseNumber(m[5]),
		Encrypted: m[12] != "",
		sum:       m[10],
		To: command.PointInTime{
			Cluster:  m[1],
			Epoch:    parseNumber(m[2]),
			Revision: parseNumber(m[6]),
			Lineage:  m[9],
			Time:     at,
			Stamp:    command.Stamp(parseNumber(m[8]) * uint64(time.Second)),
		},
	}
	return f, strings.HasPrefix(name, f.stem())
}

// corruptError returns the error for a file whose contents do not match its name.
func (f *File) corruptError(format string, args ...any) error {
	return command.ErrJournal.With("%s: %s", f.Name, fmt.Sprintf(format, args...))
}

// parseNumber parses digits that a name pattern has matched.
func parseNumber(digits string) uint64 {
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n
}
