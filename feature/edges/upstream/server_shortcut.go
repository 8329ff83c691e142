package upstream

import (
	"context"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	// surveyAfter is how long an edge must be behind before its upstream looks for a shortcut. On a fast
	// link, the edge has caught up by then.
	surveyAfter = time.Second
	// surveyPause is the pause after a survey that has found no shortcut, as a multiple of its duration.
	surveyPause = 100
	// minSavedPages is the number of pages that a shortcut must save.
	minSavedPages = 4
	// maxShortcut limits the bytes of a shortcut, which the edge cannot show until it has all of them.
	maxShortcut = 16 << 20
	// changeOverhead is roughly the encoded size of a change without its key and value.
	changeOverhead = 40
)

// shortcut takes an edge that is behind to the revision Until without the changes that are overwritten by
// then. The edge gets no head in between, so it applies the other changes together, and its clients see only
// states that the cluster has had. It replays the deferred changes afterwards. The zero value omits nothing.
type shortcut struct {
	edgedb.Deferred
	// first is a revision that is sent whole, because the edge may have its beginning already.
	first uint64
	// last holds the revision of the last change of each key that has deferred ones.
	last map[string]uint64
}

func (s *shortcut) omits(c *command.Change) bool {
	return s.first < c.At.Revision && c.At.Revision < s.last[c.Record.Key]
}

// inherit extends s by the changes after a position that a relay itself has yet to replay.
func (s *shortcut) inherit(o *Offer, after command.Position) {
	s.Deferred = s.Join(o.Deferred.Beyond(after))
}

// considerShortcut begins a shortcut if the edge has been behind for a while, and one is worthwhile.
func (f *feed) considerShortcut(o *Offer, page int) {
	began := time.Now()
	if f.nextSurvey.IsZero() || began.Before(f.nextSurvey) || f.shortcut.Until > 0 || len(f.unsent) > 0 {
		return
	}
	f.shortcut = f.findShortcut(o, page)
	if f.shortcut.Until == 0 {
		f.nextSurvey = began.Add(max(surveyAfter, surveyPause*time.Since(began)))
	}
}

// findShortcut returns a shortcut through the unsent changes of the held keys, if one saves at
// least half of their bytes and minSavedPages. Otherwise it returns the zero value.
func (f *feed) findShortcut(o *Offer, page int) shortcut {
	if !protocol.RecordsOutages(o.Catalog.Cluster()) {
		return shortcut{} // the edge could not verify a sibling at one of the deferred revisions
	}
	s := survey{held: f.held, limit: maxShortcut, keys: map[string]*surveyedKey{}}
	if f.wasted > 0 { // a link that keeps breaking must get to the end of a shortcut
		s.limit = min(s.limit, max(f.wasted/2, protocol.InitialPage))
	}
	if !f.sent.IsEnd() {
		s.first = f.sent.Revision
	}
	if _, err := collect(o, f.sent, &s); err != nil || s.saved < max(s.kept, minSavedPages*page) {
		return shortcut{} // the next update reports the error
	}
	found, d := shortcut{first: s.first, last: map[string]uint64{}}, edgedb.Deferred{After: command.EndOf(s.first)}
	for key, k := range s.keys {
		if k.overwritten {
			found.last[key], d.Until = k.revision, max(d.Until, k.revision)
			d.Keys = append(d.Keys, edgedb.KeySpan{First: key, Last: key})
		}
	}
	found.Deferred = found.Join(d)
	return found
}

// survey is a collector that counts the bytes that a shortcut would send and save.
type survey struct {
	held        command.Subset
	first       uint64 // as in shortcut
	keys        map[string]*surveyedKey
	kept, saved int
	limit       int // of kept
}

// surveyedKey describes the last revision that has changed a key.
type surveyedKey struct {
	revision    uint64
	bytes       int
	overwritten bool // the survey has passed an earlier one
}

func (s *survey) isFull() bool { return s.kept >= s.limit }

func (s *survey) add(c *command.Change) {
	if s.first == 0 {
		s.first = c.At.Revision
	}
	key := c.Record.Key
	if c.At.Revision == s.first || !s.held.Covers(key) {
		return
	}
	k := s.keys[key]
	if k == nil {
		k = &surveyedKey{revision: c.At.Revision}
		s.keys[strings.Clone(key)] = k
	} else if k.revision < c.At.Revision {
		s.kept, s.saved = s.kept-k.bytes, s.saved+k.bytes
		*k = surveyedKey{revision: c.At.Revision, overwritten: true}
	}
	size := len(key) + len(c.Record.Value) + changeOverhead
	k.bytes, s.kept = k.bytes+size, s.kept+size
}

// replay serves protocol.MethodReplay. The request and the response, whose changes unsentParts may divide, are
//
//	page size in KiB | edgedb.Deferred | size and hash of a protocol.ResumePoint
//	position that the changes reach | the first changes of the deferred keys
func (ss *session) replay(ctx context.Context, encoded []byte) ([]byte, error) {
	f := &bytesutil.Fields{Left: encoded}
	req, d := protocol.RangeRequest{MaxBytes: protocol.DecodePageSize(f)}, edgedb.DecodeDeferred(f)
	req.Resume = (protocol.ResumePoint{Size: int(min(f.Uvarint(), protocol.MaxParted)), Hash: f.Bytes()})
	if f.Failed() {
		return nil, f.Err()
	}
	done, err := ss.scanning(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	o, err := ss.open()
	if err != nil {
		return nil, err
	}
	defer o.View.Close()
	o.Head.Revision = min(o.Head.Revision, d.Until)
	if own := o.Deferred.Beyond(d.After); own.Until > 0 {
		o.Head.Revision = min(o.Head.Revision, own.After.WholeRevision())
	}
	if from := d.After.WholeRevision(); !ss.isPlaced(o) || from >= o.Head.Revision || from < o.unfilledUpTo(o.Subset) {
		return nil, command.ErrHistoryAway
	}
	b := batch{held: o.Subset, maxBytes: max(req.MaxBytes, min(req.Resume.Size, protocol.MaxPage))}
	b.omits = func(c *command.Change) bool { return !d.Covers(c.Record.Key) }
	reached, err := collect(o, d.After, &b)
	if err != nil {
		return nil, err
	}
	return ss.unsent.appendFirst(edgedb.AppendPosition(nil, reached), b.encoded, &req), nil
}
