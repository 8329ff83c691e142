package cliutil

import (
	"regexp"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

const overwriteRemedy = "name another file, or delete this one first"

// checkOverwrite returns an error if an output that starts with head must not replace the file at path.
// For a kind of file that scripts reuse, it returns the result of confirm.
func checkOverwrite(path string, head []byte, confirm func(hazard string) error) error {
	if _, exists := statOutput(path); !exists {
		return nil
	}
	if kind := recognizeFile(path); kind != nil && (kind.accepts == nil || !kind.accepts(head)) {
		if kind.scratch {
			return confirm("the previous " + path + " looks like " + kind.name + ", which this command replaces with another kind of data")
		}
		return problem.New(overwriteRemedy, "%s was not replaced, because it looks like %s", path, kind.name)
	}
	return nil
}

// ReplacesContents reports whether an output to path would replace a file that is not empty.
func ReplacesContents(path string) bool {
	info, exists := statOutput(path)
	return exists && info.Size() > 0
}

// otherOutput matches the outputs that are not protectedFiles: a support bundle, and an empty or indented export.
var otherOutput = regexp.MustCompile(`^(PK\x03\x04|\[?\s*(\{\s*"key":|\]?\s*$))`)

// checkUnrelated guards a file that WriteOutput cannot have written, such as a document. checkOverwrite
// guards the kinds of files that are recognized.
func checkUnrelated(cmd *cobra.Command, path string) error {
	if ReplacesContents(path) && FileHead(path) == nil {
		return Guard(cmd, "force", "the previous "+path+" cannot be read, so it may hold other data", "name another file or move this one away")
	}
	if !ReplacesContents(path) || recognizeFile(path) != nil || otherOutput.Match(FileHead(path)) {
		return nil
	}
	return Guard(cmd, "force", path+" is not an earlier output of this command, which discards its contents", "name another file or move this one away")
}

// CheckReplaceable returns an error if no flag can allow ordinary data to replace the file at path.
func CheckReplaceable(path string) error {
	return checkOverwrite(path, nil, func(string) error { return nil })
}

// CheckStrayFile returns an error if a command that fills a directory must keep a file that it has not written.
// The value next would replace the file, and is nil for a deletion. For a protected file, wasPulled reports
// whether an earlier run wrote it, and whether that result is certain.
func CheckStrayFile(cmd *cobra.Command, path string, next []byte, wasPulled func() (pulled, known bool)) error {
	kind := recognizeFile(path)
	if kind == nil || kind == recognize(next) && !kind.irreplaceable {
		return nil
	}
	pulled, known := wasPulled()
	if pulled {
		return nil
	}
	hazard := path + " looks like " + kind.name
	if kind.token || kind.mayBeValue(path) || !known && !kind.irreplaceable {
		return Guard(cmd, "force", hazard, "keep such a file outside the directory, skip it with --exclude")
	}
	return problem.New("keep such a file outside the directory, or skip it with --exclude", "%s", hazard)
}

// signature keeps the first signatureSize bytes that are written to it.
type signature []byte

func (s *signature) Write(b []byte) (int, error) {
	*s = append(*s, b[:min(len(b), signatureSize-len(*s))]...)
	return len(b), nil
}
