// Package yamltext parses YAML into nodes, without expanding aliases.
//
// Version 3 of the yaml package decides the meaning of every text that it accepts, so stored values stay valid.
// Version 4 reads the rest: it accepts more of YAML 1.2, such as [http://x?y=1] and "\/", and locates mistakes.
package yamltext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
	yaml4 "go.yaml.in/yaml/v4"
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

// Documents yields the documents of a stream, up to the first error.
func Documents(text []byte) iter.Seq2[*yaml.Node, *SyntaxError] {
	if bytes.Contains(text, []byte("%YAML")) {
		text = version12.ReplaceAll(text, []byte("${1}1"))
	}
	return func(yield func(*yaml.Node, *SyntaxError) bool) {
		for decoder, done := yaml.NewDecoder(bytes.NewReader(text)), 0; ; done++ {
			var document yaml.Node
			switch err := decoder.Decode(&document); {
			case errors.Is(err, io.EOF):
				return
			case err != nil:
				yieldRest(text, done, yield)
				return
			case !yield(&document, nil):
				return
			}
		}
	}
}

// yieldRest parses text with version 4, and yields all but the first skip documents.
func yieldRest(text []byte, skip int, yield func(*yaml.Node, *SyntaxError) bool) {
	anchored := map[*yaml4.Node]*yaml.Node{}
	for decoder := yaml4.NewDecoder(bytes.NewReader(text)); ; skip-- {
		var document yaml4.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			yield(nil, locate(err))
			return
		case skip <= 0 && !yield(convert(&document, anchored), nil):
			return
		}
	}
}

// convert returns n as a node of version 3, which also decides the types of scalars without a tag.
func convert(n *yaml4.Node, anchored map[*yaml4.Node]*yaml.Node) *yaml.Node {
	if n == nil || anchored[n] != nil {
		return anchored[n]
	}
	c := &yaml.Node{Kind: yaml.Kind(n.Kind), Style: yaml.Style(n.Style), Value: n.Value, Anchor: n.Anchor, Line: n.Line, Column: n.Column}
	if c.Style&yaml.TaggedStyle != 0 || n.Tag == "!!merge" {
		c.Tag = n.Tag
	} else {
		c.Tag = c.ShortTag()
	}
	if n.Anchor != "" {
		anchored[n] = c
	}
	c.Alias = convert(n.Alias, anchored)
	for _, child := range n.Content {
		c.Content = append(c.Content, convert(child, anchored))
	}
	return c
}

// locate returns the place of the mistake. The parser notices a missing colon or quote only on a later line.
func locate(err error) *SyntaxError {
	e, ok := errors.AsType[*yaml4.LoadError](err)
	if !ok {
		return &SyntaxError{Reason: err.Error()}
	}
	at, reason := e.Mark, e.Message
	switch {
	case e.ContextMark.Line == 0 || e.ContextMark.Line == at.Line:
	case strings.Contains(e.ContextMsg, "simple key"), strings.Contains(reason, "end of stream"):
		at, reason = e.ContextMark, reason+" "+e.ContextMsg
	default:
		reason += fmt.Sprintf(" %s that begins on line %d", e.ContextMsg, e.ContextMark.Line)
	}
	return &SyntaxError{Line: at.Line, Column: at.Column, Reason: reason}
}
