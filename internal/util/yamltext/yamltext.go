// Package yamltext parses YAML into nodes, without expanding aliases.
package yamltext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
)

// SyntaxError is a mistake in a text. Line and Column count from 1, and are 0 if they are unknown.
type SyntaxError struct {
	Line, Column int
	Reason       string
}

// Error returns the line, if it is known, and the reason.
func (e *SyntaxError) Error() string {
	if e.Line == 0 {
		return e.Reason
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Reason)
}

// version12 matches the directive %YAML 1.2 before a document. The yaml package accepts only 1.1 there.
var version12 = regexp.MustCompile(`((?:\A\x{feff}?|\n\.\.\.\s)(?:\s|[#%].*\n)*%YAML[ \t]+1\.)2\b`)

// bareDash matches the dash in a list such as [tar, -cf, -, /srv]. Most parsers take it for text, but the yaml package
// only does so if another character follows. Documents adds dashGuard, which is for private use, and removes it again.
var bareDash = regexp.MustCompile(`([\s,[{]-)([,\]}])`)

const dashGuard = "\U0010FFFD"

// unguard removes dashGuard from n and the nodes below it.
func unguard(n *yaml.Node) {
	n.Value = strings.ReplaceAll(n.Value, dashGuard, "")
	for _, child := range n.Content {
		unguard(child)
	}
}

// Documents yields the documents of a stream, up to the first error.
func Documents(text []byte) iter.Seq2[*yaml.Node, *SyntaxError] {
	if bytes.Contains(text, []byte("%YAML")) {
		text = version12.ReplaceAll(text, []byte("${1}1"))
	}
	guarded := bareDash.Match(text) && !bytes.Contains(text, []byte(dashGuard))
	for i := 0; guarded && i < 2; i++ { // In [-,-] the matches overlap.
		text = bareDash.ReplaceAll(text, []byte("${1}"+dashGuard+"${2}"))
	}
	return func(yield func(*yaml.Node, *SyntaxError) bool) {
		for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
			var document yaml.Node
			err := decoder.Decode(&document)
			if guarded {
				unguard(&document)
			}
			switch {
			case errors.Is(err, io.EOF):
				return
			case err != nil:
				yield(nil, locate(err))
				return
			case !yield(&document, nil):
				return
			}
		}
	}
}

// quotedText matches the parts of the text that the yaml package quotes in its errors. They may be a password that begins with * or !.
var quotedText = regexp.MustCompile(`(unknown anchor|found character) '.*'( referenced)?`)

// locate returns the place of the mistake. The parser notices a missing colon or quote only on a later line.
func locate(err error) *SyntaxError {
	e, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return &SyntaxError{Reason: err.Error()}
	}
	at, reason := e.Mark, quotedText.ReplaceAllString(e.Message, "$1")
	switch {
	case e.ContextMark.Line == 0 || e.ContextMark.Line == at.Line:
	case strings.Contains(e.ContextMsg, "simple key"), strings.Contains(reason, "end of stream"):
		at, reason = e.ContextMark, reason+" "+e.ContextMsg
	default:
		reason += fmt.Sprintf(" %s that begins on line %d", e.ContextMsg, e.ContextMark.Line)
	}
	return &SyntaxError{Line: at.Line, Column: at.Column, Reason: reason}
}
