package store

import (
	"bytes"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// recordScanner reads the records of a scan, through the cache where that is possible.
type recordScanner struct {
	v      *View
	cache  *statefile.ReadCache // may be nil
	values arena
	change schema.Change // holds the last record that was read

	// These fields belong to findDeadline.
	reverse   bool
	deadlines *pages.Cursor
	name      []byte
}

func (v *View) recordScanner() *recordScanner {
	s := &recordScanner{v: v, cache: v.cache()}
	if s.cache.IsFull() { // The misses of a long scan would cost more than its hits save.
		s.cache = nil
	}
	return s
}

// read returns the record that l refers to, which the next call overwrites. The key need be valid only during
// the call. The cache and the key's deadline apply only if l is the key's newest change.
func (s *recordScanner) read(key string, l *located, newest bool) (rec *command.Record, err error) {
	switch rec = &s.change.Rec; {
	case l.change != nil:
		*rec = l.change.Rec
	case newest && s.cache != nil:
		err = s.loadThroughCache(key, l.at)
	default:
		err = s.load(key, l.at)
	}
	if err == nil && newest && rec.TTL != 0 {
		err = s.v.addExpiry(rec, s.cache, func() (expiry, error) { return s.expiry(*l) })
	}
	return rec, err
}

func (s *recordScanner) load(key string, at schema.Position) error {
	err := s.v.loadRecord(at, strings.Clone(key), &s.change)
	if err == nil {
		s.v.ownValue(&s.change.Rec, &s.values)
	}
	return err
}

func (s *recordScanner) loadThroughCache(key string, at schema.Position) error {
	rec, cached := &s.change.Rec, false
	if *rec, cached = s.cache.Get(key); cached {
		return nil
	}
	err := s.load(key, at)
	if err == nil && s.cache.Admits(rec) { // Unlike in add, the key is a copy already.
		own := *rec
		own.Value = bytes.Clone(rec.Value)
		s.cache.Put(own)
	}
	return err
}

// expiry is like overlay.expiryAt, for the record that has just been read.
func (s *recordScanner) expiry(l located) (expiry, error) {
	key := s.change.Rec.Key
	stored, ok, err := s.findDeadline(key)
	switch {
	case err != nil:
		return expiry{}, err
	case ok && !stored.deleted:
		return s.v.readExpiry(spaceExpiry+key, stored)
	case s.change.At == l.at:
		l.change = &s.change
	}
	return s.v.impliedExpiryAt(&s.v.version.meta, key, l)
}

// findDeadline finds the record of key under spaceExpiry. Those records have the same order as their keys,
// so one cursor follows an ascending scan, and verifies each page once.
func (s *recordScanner) findDeadline(key string) (_ located, ok bool, err error) {
	s.name = append(append(s.name[:0], spaceExpiry...), key...)
	if s.reverse || s.v.limit > 0 || s.v.buffered(schema.StringOf(s.name)) != nil {
		return s.v.find(string(s.name), false)
	}
	c := s.deadlines
	isBehind := func() bool { return c.Key != nil && bytes.Compare(c.Key, s.name) < 0 }
	if c == nil {
		c, err = s.v.file.Cursor(schema.BucketKeys)
	} else if isBehind() {
		err = c.Next()
	}
	if err == nil && (s.deadlines == nil || isBehind()) {
		err = c.Seek(s.name)
	}
	var p schema.Pointer
	if ok = err == nil && bytes.Equal(c.Key, s.name); ok {
		p, err = schema.DecodePointerIn(false, c.Key, c.Value)
	}
	s.deadlines = c
	if err != nil { // A lookup reports the corruption only if it affects this key.
		s.deadlines = nil
		return s.v.find(string(s.name), false)
	}
	return inFile(p), ok, nil
}
