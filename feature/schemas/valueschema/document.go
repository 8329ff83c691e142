package valueschema

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
)

// DocumentFormat is the format of a schema that describes all keys under its prefix as one document. It covers no single key.
const DocumentFormat = "document"

var errNoDocumentTurn = command.ErrBusy.With("timed out waiting for other writes under the same document schema")

// Document is a copy of the keys that one schema describes.
type Document struct {
	// Prefix is the schema's prefix, in which {site} is replaced with the name of a site.
	Prefix string

	schema  *entry
	records map[string]command.Record
	// changed lists the keys that a write sets or deletes.
	changed  []string
	tooLarge bool
}

// documentOf returns the prefix of the document of e that contains key.
func (e *entry) documentOf(key string) (prefix string, ok bool) {
	if siterules.HasSitePlaceholder(e.Prefix) {
		prefix, _, ok = command.AllowanceOf(e.Prefix, key)
		return prefix, ok
	}
	return e.Prefix, strings.HasPrefix(key, e.Prefix)
}

// isChangedBy reports whether c may change a document of e.
func (e *entry) isChangedBy(c command.Command) bool {
	for _, op := range command.DocumentOps(c) {
		if _, ok := e.documentOf(op.Key); ok || (op.Verb.IsTree() && e.mayCover(op.Key)) {
			return true
		}
	}
	return false
}

// InDocument reports whether key is part of a document that has a schema.
func (s *Set) InDocument(key string) bool {
	return slices.ContainsFunc(s.documents, func(e *entry) bool { _, ok := e.documentOf(key); return ok })
}

// ChangesDocuments reports whether c may change a document that has a schema.
func (s *Set) ChangesDocuments(c command.Command) bool {
	return slices.ContainsFunc(s.documents, func(e *entry) bool { return e.isChangedBy(c) })
}

// LockDocuments waits for the other writes to the documents that c changes, because two valid writes may be invalid together.
// The caller must call unlock once c is decided.
func (s *Set) LockDocuments(ctx context.Context, c command.Command) (unlock func(), _ error) {
	var held []*entry
	for _, e := range s.documents { // All callers lock in the same order.
		if !e.isChangedBy(c) {
			continue
		}
		select {
		case e.writing <- struct{}{}:
			held = append(held, e)
		case <-ctx.Done():
			release(held)
			return nil, errNoDocumentTurn
		}
	}
	return func() { release(held) }, nil
}

func release(held []*entry) {
	for _, e := range held {
		<-e.writing
	}
}

// StoredDocuments returns the documents in v that contain key, and do not contain the key previous.
func (s *Set) StoredDocuments(v command.View, key, previous string) (found []*Document, _ error) {
	for _, e := range s.documents {
		if prefix, ok := e.documentOf(key); ok && (previous == "" || !strings.HasPrefix(previous, prefix)) {
			d, err := readDocument(v, e, prefix)
			if err != nil {
				return nil, err
			}
			found = append(found, d)
		}
	}
	return found, nil
}

// DocumentsAfter returns the documents that c changes in v, as they would be if c succeeded.
func (s *Set) DocumentsAfter(v command.View, c command.Command) (found []*Document, err error) {
	for _, e := range s.documents {
		byPrefix := map[string]*Document{}
		for _, op := range command.DocumentOps(c) {
			if prefix, ok := e.documentOf(op.Key); ok && byPrefix[prefix] == nil {
				if byPrefix[prefix], err = readDocument(v, e, prefix); err != nil {
					return nil, err
				}
			}
		}
		for i, op := range command.DocumentOps(c) {
			if op.Verb.IsTree() {
				for _, d := range byPrefix {
					d.deleteTree(op.Key)
				}
			} else if prefix, ok := e.documentOf(op.Key); ok {
				byPrefix[prefix].apply(c, i, op)
			}
		}
		for _, prefix := range slices.Sorted(maps.Keys(byPrefix)) {
			if d := byPrefix[prefix]; len(d.changed) > 0 || d.tooLarge { // A lock or a heartbeat continues in an invalid document.
				found = append(found, d)
			}
		}
	}
	return found, nil
}

func readDocument(v command.View, e *entry, prefix string) (*Document, error) {
	d, size := &Document{Prefix: prefix, schema: e, records: map[string]command.Record{}}, 0
	err := v.Scan(prefix, "", func(r command.Record) bool {
		r.Key, r.Value = strings.Clone(r.Key), bytes.Clone(r.Value)
		d.records[r.Key], size = r, size+len(r.Value)
		d.tooLarge = size > maxValue || len(d.records) > maxElements
		return !d.tooLarge
	})
	return d, err
}

func (d *Document) deleteTree(prefix string) {
	d.tooLarge = d.tooLarge && !strings.HasPrefix(d.Prefix, prefix)
	for key := range d.records {
		if strings.HasPrefix(key, prefix) {
			delete(d.records, key)
			d.changed = append(d.changed, key)
		}
	}
}

// apply applies op, which is operation i of c and names one key.
func (d *Document) apply(c command.Command, i int, op command.TxnOp) {
	old, exists := d.records[op.Key]
	next := command.Record{Key: op.Key, Value: op.Value, Flags: op.Flags, TTL: op.TTL}
	switch c := c.(type) {
	case *command.RemoteCopy: // Only its writes can fail one by one.
		if c.Writes[i].Revision != old.ModifyRevision {
			return
		}
	case *command.Lock:
		if exists && c.Keep {
			return
		}
	}
	if op.Verb == command.VerbIncr {
		sum, failure := op.Incr.Add(op.Key, &old, exists)
		if failure != "" {
			return
		}
		next.Value, next.Flags, next.TTL = sum, old.Flags, cmp.Or(old.TTL, op.TTL)
	}
	if op.Verb == command.VerbRenew {
		next.Value, next.Flags = old.Value, old.Flags
	}
	switch {
	case op.Verb.Deletes() && exists:
		delete(d.records, op.Key)
	case op.Verb.Puts() && !exists, exists && !old.Copied().Equal(next.Copied()):
		d.records[op.Key] = next
	default:
		return
	}
	d.changed = append(d.changed, op.Key)
}

// ValidateDocuments returns a *command.Violation for the first invalid document. It waits for its turn like Validate.
func (s *Set) ValidateDocuments(ctx context.Context, documents ...*Document) error {
	for _, d := range documents {
		if err := s.check(ctx, d.schema, d.Prefix, d.check); err != nil {
			return err
		}
	}
	return nil
}

// check validates d. If the write sets a TTL, d must also be valid once its keys have expired, which nothing can refuse.
func (d *Document) check(r *rules) *command.Violation {
	if d.tooLarge {
		return violation("", "a document is limited to %d keys and %d bytes; unset its schema to change it", maxElements, maxValue)
	}
	records := slices.SortedFunc(maps.Values(d.records), func(a, b command.Record) int { return cmp.Compare(a.Key, b.Key) })
	v := d.checkRecords(r, records)
	if v != nil {
		key := d.Prefix + strings.TrimPrefix(v.Place, "/")
		if rec := d.records[key]; slices.Contains(d.changed, key) && rec.Flags == 0 && document.LooksTyped(string(rec.Value)) {
			v.Reason += fmt.Sprintf(" (a value without flags is a string; a number, a Boolean or null has the flags %d)", document.PlainFlags)
		}
	} else if slices.ContainsFunc(d.changed, func(key string) bool { return d.records[key].TTL != 0 }) {
		if v = d.checkRecords(r, slices.DeleteFunc(records, func(r command.Record) bool { return r.TTL != 0 })); v != nil {
			v.Reason += " (once the keys with a TTL have expired)"
		}
	}
	return v
}

func (d *Document) checkRecords(r *rules, records []command.Record) *command.Violation {
	isFolder := func(r command.Record) bool { return strings.HasSuffix(r.Key, "/") && len(r.Value) == 0 && r.Flags == 0 }
	if !slices.ContainsFunc(records, func(r command.Record) bool { return !isFolder(r) }) {
		return nil // A document need not exist.
	}
	text, err := document.Render(document.JSON, records, d.Prefix)
	if err != nil {
		return violation("", "%v", err)
	}
	return r.checkValue(text)
}

// ValidateWrite returns command.ErrSchemaViolation if the leader would refuse c, which only sets and deletes keys. documents is the
// result of DocumentsAfter.
func (s *Set) ValidateWrite(ctx context.Context, c command.Command, documents []*Document) (err error) {
	for _, op := range command.ValidatedOps(c) {
		if err = s.Validate(ctx, op.Key, op.Value); err != nil {
			break
		}
	}
	if err == nil {
		err = s.ValidateDocuments(ctx, documents...)
	}
	if v, ok := err.(*command.Violation); ok {
		return v.Unwrap()
	}
	return err
}
