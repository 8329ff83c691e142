package journal

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	manifestName   = "manifest.json"
	manifestFormat = 1
	manifestLimit  = 1 << 20
)

// Manifest records the owner and the policy of a location. It is the only file of a journal that is
// overwritten. A restore does not need it, and earlier releases ignore it.
type Manifest struct {
	Format int
	// Cluster is the short ID of the cluster, and Writer the name of the journal.
	Cluster, Writer string
	// KeepSeconds is the retention period, or 0 to keep everything.
	KeepSeconds float64
	// Recipients are the public keys for which files are encrypted.
	Recipients []string `json:",omitempty"`
	// Overrides are the IDs of the last overrides, each of which works only once.
	Overrides []string `json:",omitempty"`
	// End is a point that the journal has reached. It lets a reader notice that the last files are missing.
	End *End `json:",omitempty"`
	// Base is the name of the newest base at that point. It lets a reader notice a listing that leaves files out.
	Base string `json:",omitempty"`
	// Damaged lists the files that the last check found to be corrupt.
	Damaged []string `json:",omitempty"`
	// Members holds the peer addresses of the cluster that writes a backup, by member ID. See checkDuplicateCluster.
	Members map[string]string `json:",omitempty"`
	// Departures lists the last times that the backup has left this location.
	Departures []Departure `json:",omitempty"`
}

// End identifies the last revision of a journal, and its timeline.
type End struct {
	Timeline Timeline
	Revision uint64
	// Lineage and Time are as in command.PointInTime. Earlier releases do not set them.
	Lineage string    `json:",omitempty"`
	Time    time.Time `json:",omitzero"`
}

func endAt(t Timeline, m command.PointInTime) *End { return &End{t, m.Revision, m.Lineage, m.Time} }

func (s *Span) end() *End { return endAt(s.Timeline, s.Last) }

func (e *End) after(o *End) bool {
	return o == nil || cmp.Or(e.Timeline.compare(o.Timeline), cmp.Compare(e.Revision, o.Revision)) > 0
}

func (m *Manifest) keep() time.Duration { return time.Duration(m.KeepSeconds * float64(time.Second)) }

// errBadManifest means that the manifest could be read but is not valid.
var errBadManifest = errors.New(manifestName + " is corrupt")

// badManifest is an errBadManifest that carries the number of bytes that were read.
type badManifest int64

func (badManifest) Error() string { return errBadManifest.Error() }
func (badManifest) Unwrap() error { return errBadManifest }

// readManifest reads the manifest in s, trying up to three times if it is invalid. It returns nil
// if there is no manifest.
func readManifest(ctx context.Context, s Store) (m *Manifest, err error) {
	for attempt := 1; ; attempt++ {
		body, err := s.Get(ctx, manifestName)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(io.LimitReader(body, manifestLimit))
		_ = body.Close()
		if m = new(Manifest); err == nil && json.Unmarshal(text, m) == nil && m.Format > 0 {
			return m, nil
		}
		if attempt == 3 || !retry.Sleep(ctx, 100*time.Millisecond) {
			return nil, cmp.Or(err, ctx.Err(), error(badManifest(len(text))))
		}
	}
}

func (m *Manifest) encode() []byte {
	text, _ := json.MarshalIndent(m, "", "  ") // plain fields always marshal
	return append(text, '\n')
}

// locationState holds the manifest and the catalog of a location.
type locationState struct {
	*Catalog
	manifest *Manifest
	// manifestErr is the error from reading the manifest, if any.
	manifestErr error
}

// readLocation reads the manifest and the catalog of a location. A listing may omit files that
// exist, so readLocation cross-checks it by requesting the manifest, the base that the manifest
// names, and the expected files by name.
func readLocation(ctx context.Context, s Store, expected ...string) (v locationState, err error) {
	for attempt := 1; ; attempt++ {
		v.manifest, v.manifestErr = readManifest(ctx, s)
		if v.Catalog, err = List(ctx, s); err != nil {
			return v, err
		}
		listed, isListed := v.other(manifestName)
		if read, ok := errors.AsType[badManifest](v.manifestErr); ok && isListed && int64(read) != listed.Size {
			v.manifestErr = fmt.Errorf("%s returned %d of the %d bytes of %s", s, read, listed.Size, manifestName)
		}
		unlisted, unreturned := v.unlisted(ctx, s, expected), isListed && v.manifest == nil && v.manifestErr == nil
		switch {
		case unlisted == "" && !unreturned:
			return v, nil
		case attempt < 3 && retry.Sleep(ctx, 200*time.Millisecond):
		case unlisted != "":
			return v, fmt.Errorf("the listing of %s is incomplete: it omits %s, which exists", s, unlisted)
		default:
			v.manifestErr = fmt.Errorf("%s lists %s, but does not return it", s, manifestName)
			return v, nil
		}
	}
}

// maxProbes is the maximum number of unlisted files that one call of unlisted requests by name.
const maxProbes = 16

// unlisted returns the name of a file that exists in the store but is missing from the listing, or
// "" if it finds none.
func (v *locationState) unlisted(ctx context.Context, s Store, expected []string) string {
	if v.manifest != nil {
		if !v.has(manifestName) {
			return manifestName
		}
		expected = append([]string{v.manifest.Base}, expected...)
	}
	listed, probes := map[string]bool{"": true}, 0
	for _, f := range slices.Concat(v.files, v.foreign) {
		listed[f.Name] = true
	}
	for _, name := range expected {
		if _, ours := parseName(Object{Name: name}); listed[name] || !ours {
			continue
		}
		if body, err := s.Get(ctx, name); err == nil {
			_ = body.Close()
			return name
		}
		if probes++; probes == maxProbes {
			break
		}
	}
	return ""
}

// describeMissingEnd returns a description of the loss if the journal ends before the point that the
// manifest records, and "" otherwise.
func (v *locationState) describeMissingEnd() string {
	if v.manifest == nil || v.manifest.End == nil {
		return ""
	}
	if end, s := v.manifest.End, v.newest(); s == nil || end.after(s.end()) {
		return fmt.Sprintf("the last files are missing: the journal had reached revision %d of timeline %d", end.Revision, end.Timeline.Number)
	}
	return ""
}

// ConflictError reports why a writer may not use a location.
type ConflictError struct {
	Reason string
	// Overridable is true if an operator can make the writer use the location anyway.
	Overridable bool
}

func (e *ConflictError) Error() string { return e.Reason }

// Remedy returns advice on how the operator can resolve the conflict.
func (e *ConflictError) Remedy() string {
	if e.Overridable {
		return "change the settings or choose another location; if this is intended, give backup set --allow weaken-backup, or backup journal --override"
	}
	return "choose a new, empty location; the files in this one can still be restored"
}

// Policy describes a writer and how it protects the data. It is compared with a location's manifest
// to detect conflicts.
type Policy struct {
	// Cluster is the short ID of the cluster, or empty if it is not known yet. Writer is the name
	// of the journal.
	Cluster, Writer string
	Keep            time.Duration
	Encrypted       bool
}

// Weakens lists the ways in which p protects the data less than an earlier policy did.
func (p Policy) Weakens(was Policy) (reasons []string) {
	if was.Encrypted && !p.Encrypted {
		reasons = append(reasons, "it is encrypted, but new files would be unencrypted")
	}
	if p.Keep != 0 && was.Keep == 0 {
		reasons = append(reasons, fmt.Sprintf("it keeps everything, but data older than %s would be deleted", retention(p.Keep)))
	} else if p.Keep != 0 && p.Keep < was.Keep {
		reasons = append(reasons, fmt.Sprintf("it keeps %s, but data older than %s would be deleted", retention(was.Keep), retention(p.Keep)))
	}
	return reasons
}

func retention(d time.Duration) string {
	const day = 24 * time.Hour
	if d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}

// CheckLocation returns a *ConflictError if a location has another owner or a stronger policy. It changes nothing.
func CheckLocation(ctx context.Context, s Store, p Policy) error {
	v, err := readLocation(ctx, s)
	if errors.Is(err, fs.ErrNotExist) { // the directory does not exist yet
		return nil
	} else if err != nil {
		return err
	}
	return v.checkPolicy(s, p)
}

// checkPolicy implements CheckLocation. If the location has no manifest, its cluster and encryption
// are inferred from its files.
func (v *locationState) checkPolicy(s Store, p Policy) error {
	conflict := func(overridable bool, format string, args ...any) error {
		return &ConflictError{s.String() + " " + fmt.Sprintf(format, args...), overridable}
	}
	if len(v.files) > 0 && p.Cluster != "" && v.files[0].To.Cluster != p.Cluster {
		return conflict(false, "belongs to cluster %s, but this is cluster %s: each cluster needs its own location", v.files[0].To.Cluster, p.Cluster)
	}
	if errors.Is(v.manifestErr, errBadManifest) {
		return conflict(true, "has a corrupt %s, so its owner and retention are unknown", manifestName)
	} else if v.manifestErr != nil {
		return v.manifestErr
	}
	was, reasons := Policy{Keep: p.Keep, Encrypted: v.encrypted()}, []string(nil)
	if m := v.manifest; m != nil {
		was = Policy{Keep: m.keep(), Encrypted: len(m.Recipients) > 0}
		switch {
		case m.Format > manifestFormat:
			return conflict(false, "was written by a newer version of Holdfast")
		case p.Cluster != "" && m.Cluster != p.Cluster:
			reasons = append(reasons, fmt.Sprintf("cluster %s has claimed it", m.Cluster))
		case m.Writer == command.BackupJournal && p.Writer != m.Writer:
			reasons = append(reasons, "it belongs to the cluster's backup")
		case p.Writer != m.Writer:
			reasons = append(reasons, fmt.Sprintf("it belongs to the journal %q", m.Writer))
		}
	}
	if reasons = append(reasons, p.Weakens(was)...); len(reasons) > 0 {
		return conflict(true, "cannot be used with these settings: %s", strings.Join(reasons, "; "))
	}
	return nil
}

// encrypted reports whether the newest base or segment is encrypted.
func (c *Catalog) encrypted() bool {
	for _, f := range slices.Backward(c.files) {
		if f.hasChanges() {
			return f.Encrypted
		}
	}
	return false
}
