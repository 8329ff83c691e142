// Package upload plans and applies the changes that make a prefix equal to a directory or a document.
package upload

import (
	"bytes"
	"os"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// Source is the desired state of a prefix.
type Source struct {
	Name    string // of the file or directory
	Prefix  string
	Records []command.Record
	Skipped []string // files
	Filter  keydir.Filter
	Format  document.Format // empty for a directory

	folders map[string]bool // the prefixes of a directory's subdirectories
	file    *os.File        // the document, if it is a regular file
	origins []origin.Record // of the document
	partial bool            // set if the document's comments show that it is incomplete
	digest  string          // the origin.ContentDigest of the document
}

// Directory reads the files under dir as keys under prefix.
func Directory(dir, prefix string, filter keydir.Filter) (Source, error) {
	contents, err := keydir.Read(dir, prefix, filter)
	if err != nil {
		return Source{}, err
	}
	return Source{Name: dir, Prefix: prefix, Records: contents.Records, Skipped: contents.Skipped, Filter: filter, folders: contents.Folders}, nil
}

// ReadOrigin sets the origin of a document from its file, which may be nil, its raw contents and its decoded text.
func (s *Source) ReadOrigin(file *os.File, raw, text []byte) {
	s.file, s.origins, s.digest = file, origin.OfDocument(origin.PathOf(file), text), origin.ContentDigest(raw)
	markedPartial := bytes.HasPrefix(text, []byte(origin.PartialComment)) || bytes.Contains(text, []byte("\n"+origin.PartialComment))
	needsEndComment := s.Format == document.YAML || s.Format == document.Properties
	s.partial = markedPartial || (needsEndComment && origin.LacksEndComment(text))
}

// IsDocument reports whether the source is a document. Its values can delete the keys of old ones, as a shorter list does.
func (s *Source) IsDocument() bool { return s.Format != "" }

// ignores reports whether a stored key is outside the scope of the source.
func (s *Source) ignores(r command.Record) bool {
	return !s.IsDocument() && (s.folders[r.Key] || s.Filter.Skips(strings.TrimPrefix(r.Key, s.Prefix)))
}
