package valueschema

import (
	"bytes"
	"cmp"
	"regexp"

	"go.yaml.in/yaml/v4"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/yamltext"
)

// tagDirective matches a %TAG directive. The library compares each one with all others, and copies its prefix
// into every tag that uses it, so their total length is limited to maxTagDirectives.
var tagDirective = regexp.MustCompile(`%TAG[ \t]+![!-~]*[ \t]+[!-~]+`)

const maxTagDirectives = 256

// kindOfTag has the kind of node that each of YAML's basic tags requires.
var kindOfTag = map[string]yaml.Kind{
	"!!map": yaml.MappingNode, "!!seq": yaml.SequenceNode, "!!str": yaml.ScalarNode, "!!int": yaml.ScalarNode, "!!float": yaml.ScalarNode,
	"!!bool": yaml.ScalarNode, "!!null": yaml.ScalarNode, "!!binary": yaml.ScalarNode, "!!timestamp": yaml.ScalarNode,
}

// parseYAML returns the documents of a stream, without the empty ones.
func parseYAML(text []byte, l *limits) (documents []any, _ *command.Violation) {
	if len(bytes.Join(tagDirective.FindAll(text, maxTagDirectives), nil)) > maxTagDirectives {
		return nil, violation("", "the %%TAG directives of a value are limited to %d bytes", maxTagDirectives)
	}
	for document, err := range yamltext.Documents(text) {
		if err != nil && err.Line == 0 {
			return nil, violation("", "invalid YAML: %s", err.Reason)
		} else if err != nil {
			return nil, violation(lineAndColumn(err.Line, err.Column), "invalid YAML: %s", err.Reason)
		}
		for _, root := range document.Content {
			if v := checkYAML(root); v != nil {
				return nil, v
			}
			value, v := fromYAML(root, l, 0)
			if v != nil {
				return nil, v
			}
			if value != nil || root.Value != "" {
				documents = append(documents, value)
			}
		}
	}
	if len(documents) == 0 {
		return nil, violation("", "the value has no YAML document")
	}
	return documents, nil
}

// checkYAML finds the invalid tags that the library accepts.
func checkYAML(n *yaml.Node) *command.Violation {
	if kind, ok := kindOfTag[n.Tag]; ok && kind != n.Kind {
		return violation(lineAndColumn(n.Line, n.Column), "the value is not a valid %s", n.Tag)
	}
	for _, child := range n.Content {
		if v := checkYAML(child); v != nil {
			return v
		}
	}
	return nil
}

func fromYAML(n *yaml.Node, l *limits, depth int) (value any, v *command.Violation) {
	switch v = l.add(1+len(n.Value)/bytesPerStep, depth); {
	case v != nil:
	case n.Kind == yaml.AliasNode:
		value, v = fromYAML(n.Alias, l, depth)
	case n.Kind == yaml.MappingNode:
		value, v = fromYAMLMapping(n, l, depth+1)
	case n.Kind == yaml.SequenceNode:
		items := []any{} // not allocated in advance, because a list may contain itself
		for i := 0; i < len(n.Content) && v == nil; i++ {
			value, v = fromYAML(n.Content[i], l, depth+1)
			items = append(items, value)
		}
		value = items
	default:
		value, v = fromYAMLScalar(n)
	}
	if v != nil && v.Place == "" {
		v.Place = lineAndColumn(n.Line, n.Column)
	}
	return value, v
}

func fromYAMLScalar(n *yaml.Node) (value any, _ *command.Violation) {
	if n.Tag == "!!merge" { // The library would decode << as null.
		return n.Value, nil
	}
	if n.Decode(&value) != nil {
		return nil, violation("", "the value is not a valid %s", n.ShortTag())
	}
	switch value := value.(type) {
	case int:
		return int64(value), nil
	case float64:
		return fromFloat(value), nil
	case nil, bool, int64, uint64:
		return value, nil
	}
	return n.Value, nil // timestamps and binary data are strings in JSON
}

func fromYAMLMapping(n *yaml.Node, l *limits, depth int) (_ any, v *command.Violation) {
	object, merges := map[string]any{}, false
	seen := map[any]bool{} // the decoded keys, because 1 and 0x1 are the same key
	for i := 0; i+1 < len(n.Content); i += 2 {
		at := n.Content[i]
		key := cmp.Or(at.Alias, at)
		if key.Kind != yaml.ScalarNode {
			return nil, violation(lineAndColumn(at.Line, at.Column), "a key must not be a list or a map")
		}
		decoded, v := fromYAMLScalar(key)
		if v != nil {
			v.Place = lineAndColumn(at.Line, at.Column)
			return nil, v
		}
		if _, ok := object[key.Value]; ok || seen[decoded] {
			return nil, violation(lineAndColumn(at.Line, at.Column), "duplicate key %.80q", key.Value)
		}
		seen[decoded] = true
		l.elements += len(key.Value) / bytesPerStep
		if object[key.Value], v = fromYAML(n.Content[i+1], l, depth); v != nil {
			return nil, v
		}
		merges = merges || key.ShortTag() == "!!merge"
	}
	if merges {
		v = mergeYAML(object)
	}
	return object, v
}

// mergeYAML replaces the key << with those members of its maps that object does not have yet.
func mergeYAML(object map[string]any) *command.Violation {
	sources, ok := object["<<"].([]any)
	if !ok {
		sources = []any{object["<<"]}
	}
	delete(object, "<<")
	for _, source := range sources {
		members, ok := source.(map[string]any)
		if !ok {
			return violation("", "the key << can merge only maps")
		}
		for name, value := range members {
			if _, ok := object[name]; !ok {
				object[name] = value
			}
		}
	}
	return nil
}
