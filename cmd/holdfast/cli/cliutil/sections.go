package cliutil

import (
	"slices"

	"github.com/spf13/pflag"
)

// Titles of the sections that several commands share.
const (
	OwnFlags        = "Flags"
	ConnectionFlags = "Connection flags"
)

// sectionKey is the annotation that holds the title of a flag's section.
const sectionKey = "holdfast_section"

// InSection calls define, and puts the flags that it adds to fs under a title in the help.
func InSection(fs *pflag.FlagSet, title string, define func(fs *pflag.FlagSet)) {
	section := pflag.NewFlagSet(title, pflag.ContinueOnError)
	section.SortFlags = false
	define(section)
	section.VisitAll(func(f *pflag.Flag) {
		f.Annotations = map[string][]string{sectionKey: {title}}
		fs.AddFlag(f)
	})
}

// Section is a titled group of flags.
type Section struct {
	Title string
	Flags []*pflag.Flag
}

// Sections groups the visible flags of the sets by section, in order of appearance. The
// connection flags come last.
func Sections(sets ...*pflag.FlagSet) (sections []Section) {
	for _, fs := range sets {
		fs.VisitAll(func(f *pflag.Flag) {
			if f.Hidden || f.Name == "help" {
				return
			}
			title := OwnFlags
			if titles := f.Annotations[sectionKey]; titles != nil {
				title = titles[0]
			}
			at := slices.IndexFunc(sections, func(s Section) bool { return s.Title == title })
			if at < 0 {
				at, sections = len(sections), append(sections, Section{Title: title})
			}
			if !slices.Contains(sections[at].Flags, f) {
				sections[at].Flags = append(sections[at].Flags, f)
			}
		})
	}
	if at := slices.IndexFunc(sections, func(s Section) bool { return s.Title == ConnectionFlags }); at >= 0 {
		connection := sections[at]
		sections = append(slices.Delete(sections, at, at+1), connection)
	}
	return sections
}
