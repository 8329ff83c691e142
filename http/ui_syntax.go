package http

import (
	"fmt"

	"go.yaml.in/yaml/v4"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/yamltext"
)

// postYAML serves POST /v1/syntax/yaml. It reports the first syntax error in the body, and stores
// nothing. The web UI uses it to check a value before saving, because browsers have no YAML parser.
func (s *Server) postYAML(x *Exchange) error {
	text, err := x.ReadBody(command.DefaultMaxValue, "Text is too large to be checked", "validate it with another tool")
	if err != nil {
		return err
	}
	s.giveWay(x.Context(), x.Identity(), nil)
	// Limit concurrent parses, because a syntax tree is many times larger than its text.
	if err := s.pageSlots.Acquire(x.Context(), x.user, 1); err != nil {
		return err
	}
	problem := func() string {
		defer s.pageSlots.Release(x.user, 1)
		defer x.beginLargeWork()()
		return yamlProblem(text)
	}()
	return x.ReplyValue(struct{ Problem string }{problem})
}

// yamlProblem returns the first error in a stream of YAML documents, or "" if there is none.
// Aliases are not expanded, so the work is proportional to the size of the text.
func yamlProblem(text []byte) string {
	for document, err := range yamltext.Documents(text) {
		if err != nil {
			return err.Error()
		}
		if key := repeatedKey(document); key != nil {
			return fmt.Sprintf("line %d: duplicate key %.80q", key.Line, key.Value)
		}
	}
	return ""
}

// repeatedKey returns the first key that occurs twice in one mapping under n, or nil.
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
