package filescmd

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/document"
)

// A file without a recorded origin may be a person's work. It may also be the output of an earlier release,
// or on a file system without extended attributes. This file tells them apart by the history of the keys.

// storedValues finds out whether files hold only values that the keys under a prefix have had.
type storedValues struct {
	client  *client.Client
	prefix  string
	current []command.Record
	format  document.Format // empty for a directory

	seen     map[[2]string]bool // keys, each with the origin.ContentDigest of a value; nil until load has run
	readable bool               // whether seen has all of the retained history
	oldest   uint64             // zero if no history has been compacted
	// uncovered is the latest time that history is known not to reach back to.
	uncovered time.Time
}

// inFile returns records with the names and values that they have in a file.
func (s *storedValues) inFile(records ...command.Record) []command.Record {
	if s.format != "" { // Records that cannot be rendered are in no file.
		text, _ := document.Render(s.format, records, s.prefix)
		records, _ = document.Parse(s.format, text, s.prefix)
	}
	return records
}

func (s *storedValues) add(records ...command.Record) {
	for _, r := range s.inFile(records...) {
		s.seen[[2]string{r.Key, origin.ContentDigest(r.Value)}] = true
	}
}

func (s *storedValues) load(ctx context.Context) {
	s.seen = map[[2]string]bool{}
	s.add(s.current...)
	readChanges := func() error {
		_, _, err := s.client.Changes(ctx, s.prefix, client.Span{From: s.oldest + 1}, func(c client.Change) error {
			if c.Op != client.OpDelete {
				s.add(c.Record)
			}
			return nil
		}, client.Stale())
		return err
	}
	err := readChanges()
	if e, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, command.ErrCompacted) {
		s.oldest = e.Oldest
		first, _, listErr := s.client.List(ctx, s.prefix, client.AtRevision(s.oldest, cliutil.LookupTimeout))
		s.add(first...)
		err = errors.Join(listErr, readChanges())
	}
	s.readable = err == nil
}

// lack reports whether the file at path, which holds records, has a value that is not in history. The
// result certain is set if history reaches back to the file's last modification.
func (s *storedValues) lack(ctx context.Context, path string, records ...command.Record) (unstored, certain bool) {
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	if s.seen == nil {
		s.load(ctx)
	}
	unstored = slices.ContainsFunc(records, func(r command.Record) bool {
		return !strings.HasSuffix(r.Key, "/") && !s.seen[[2]string{r.Key, origin.ContentDigest(r.Value)}]
	})
	info, err := os.Stat(path)
	if err != nil || !unstored || !s.readable || !info.ModTime().After(s.uncovered) {
		return unstored, false
	}
	if s.oldest > 1 {
		if _, err = s.client.RevisionAt(ctx, info.ModTime().Add(-fileTimeResolution), client.Stale()); err != nil {
			s.uncovered, s.readable = info.ModTime(), ctx.Err() == nil
		}
	}
	return true, err == nil
}

// lackDocument is like lack for a document. Comments, invalid syntax and unrelated names show without
// history that kv render has not written it from this prefix.
func (s *storedValues) lackDocument(ctx context.Context, path string) (unstored, certain bool) {
	text := origin.RegularContents(path)
	records, err := document.Parse(s.format, text, s.prefix)
	if empty, _ := document.Render(s.format, nil, s.prefix); err != nil {
		rest, _ := origin.CutComments(text)
		return !bytes.Equal(rest, empty), true
	}
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		inValue := func(r command.Record) bool {
			return bytes.Contains(r.Value, []byte("#")) && bytes.Contains(r.Value, []byte("\n"))
		}
		if bytes.HasPrefix(line, []byte("#")) && !bytes.HasPrefix(line, []byte("# holdfast:")) && !slices.ContainsFunc(records, inValue) {
			return true, true
		}
	}
	unstored, certain = s.lack(ctx, path, records...)
	current := recordsByKey(s.inFile(s.current...))
	related := len(current) == 0 || slices.ContainsFunc(records, func(r command.Record) bool { return current[r.Key].Key != "" })
	return unstored, certain || !related
}
