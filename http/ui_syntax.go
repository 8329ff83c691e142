package http

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-db/holdfast/command"
)

// postYAML is POST /v1/syntax/yaml: it says what is wrong with a text, and stores nothing. Browsers
// have no parser of YAML, and the web page checks a value before it is saved.
func (s *Server) postYAML(x *exchange) error {
	text, err := x.readBody(command.DefaultMaxValue, "Text is too large to be checked", "check it with a tool of your own")
	if err != nil {
		return err
	}
	select {
	case s.pageSlots <- struct{}{}: // a tree takes many times the memory of its text
	case <-x.r.Context().Done():
		return x.r.Context().Err()
	}
	problem := func() string {
		defer func() { <-s.pageSlots }()
		return yamlProblem(text)
	}()
	return x.replyValue(struct{ Problem string }{problem})
}

// yamlProblem is the first mistake in a stream of documents; empty without one. Aliases are not
// expanded, so the work grows with the text only.
func yamlProblem(text []byte) string {
	for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := documents.Decode(&document); errors.Is(err, io.EOF) {
			return ""
		} else if err != nil {
			return strings.TrimPrefix(err.Error(), "yaml: ")
		}
		if key := repeatedKey(&document); key != nil {
			return fmt.Sprintf("line %d: the key %.80q is there twice", key.Line, key.Value)
		}
	}
}

// repeatedKey finds a key that its mapping has already.
func repeatedKey(n *yaml.Node) *yaml.Node {
	seen := map[[2]string]bool{}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 && child.Kind == yaml.ScalarNode {
			name := [2]string{child.Tag, child.Value}
			if seen[name] {
				return child
			}
			seen[name] = true
		}
		if key := repeatedKey(child); key != nil {
			return key
		}
	}
	return nil
}
