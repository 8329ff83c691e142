// Package upload plans and applies the changes that make a prefix equal to a directory or a document.
package upload

import (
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
	origin  origin.Record   // of the document
}

// Directory reads the files under dir as keys under prefix.
func Directory(dir, prefix string, filter keydir.Filter) (Source, error) {
	contents, err := keydir.Read(dir, prefix, filter)
	if err != nil {
		return Source{}, err
	}
	return Source{Name: dir, Prefix: prefix, Records: contents.Records, Skipped: contents.Skipped, Filter: filter, folders: contents.Folders}, nil
}

// ReadOrigin sets the origin of a document from its file, which may be nil.
func (s *Source) ReadOrigin(file *os.File) { s.file, s.origin = file, origin.OfDocument(file) }

// IsDocument reports whether the source is a document. Its values can delete the keys of old ones, as a shorter list does.
func (s *Source) IsDocument() bool { return s.Format != "" }

// Patterns returns patterns for the names that the source excludes.
func (s *Source) Patterns() []string {
	if s.IsDocument() {
		return nil
	}
	return s.Filter.Patterns()
}

// ignores reports whether a stored key is outside the scope of the source.
func (s *Source) ignores(r command.Record) bool {
	return s.folders[r.Key] || s.excludes(strings.TrimPrefix(r.Key, s.Prefix))
}

// excludes reports whether the source's filter skips a name, and all names below it.
func (s *Source) excludes(name string) bool { return !s.IsDocument() && s.Filter.Skips(name) }
