package document

import (
	"cmp"
	"encoding/base64"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/yamltext"
)

// typedElsewhere matches scalars that the yaml package may take for strings, but other parsers do
// not: the Booleans, base 60 numbers and dates of YAML 1.1, numbers that overflow 64 bits, and Ruby's
// symbols and numbers with commas.
var typedElsewhere = regexp.MustCompile(`^((?i:y|n|yes|no|on|off|true|false|null|[-+]?\.inf|\.nan)|=|<<|:\S+|\d{4}-\d\d?-\d\d?([Tt ]+\d.*)?|` +
	`[-+]?((\d[\d_,]*(:[0-5]?\d)*(\.[\d_]*)?|\.\d[\d_]*)([eE][-+]?\d+)?|0[box][\da-fA-F_,]+))$`)

// plainTag returns the tag of text as a scalar without quotes.
func plainTag(text string) string {
	var value any
	_ = (&yaml.Node{Kind: yaml.ScalarNode, Value: text}).Decode(&value) // Without a tag, every text is valid.
	switch value.(type) {
	case nil:
		return "!!null"
	case bool:
		return "!!bool"
	case int, int64, uint64:
		return "!!int"
	case float64:
		return "!!float"
	case time.Time:
		return "!!timestamp"
	}
	return "!!str"
}

// needsQuotes reports whether some parser takes text without quotes for anything but a string.
func needsQuotes(text string) bool {
	return plainTag(text) != "!!str" || typedElsewhere.MatchString(text)
}

func parseYAML(source string) (*node, error) {
	if countYAMLEntries(source) > maxNodes {
		return nil, errTooLarge
	}
	root, found := &node{kind: kindMap}, false
	for doc, mistake := range yamltext.Documents([]byte(source)) {
		if mistake != nil {
			return nil, explainYAML(source, mistake)
		}
		top := doc.Content[0]
		if top.Tag == "!!null" && top.Value == "" { // a separator with nothing after it
			continue
		}
		if found {
			return nil, problem.New(chooseDocument, "line %d: a second YAML document begins", doc.Line)
		}
		found = true
		c := yamlConverter{converted: map[*yaml.Node]*node{}}
		var err error
		if root, err = c.convert(top); err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(c.bareAnchors, func(y *yaml.Node) bool { return y.Anchor != "" }); i >= 0 {
			return nil, problem.New("put the value in quotes, or remove the anchor",
				"line %d: the value begins with &, so YAML takes it for an unused anchor without a value", c.bareAnchors[i].Line)
		}
	}
	return root, nil
}

var (
	tabIndent      = regexp.MustCompile(`(?m)^ *\t[ \t]*[^\s#]`)
	controlChar    = regexp.MustCompile(`[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f]`)
	pastedSpace    = regexp.MustCompile(`(?m)(:|^ *-)\x{a0}`)
	decimalInteger = regexp.MustCompile(`^[-+]?\d+$`)
)

// explainYAML adds the line and the cause to those errors of the yaml package that lack them.
func explainYAML(source string, err *yamltext.SyntaxError) error {
	message := err.Reason
	if at := tabIndent.FindStringIndex(source); at != nil &&
		(strings.Contains(message, "tab character") || strings.Contains(message, "cannot start any token")) {
		return problem.New("indent with spaces", "line %d is indented with a tab, which YAML does not allow", lineAt(source, at[0]))
	}
	if at := controlChar.FindStringIndex(source); at != nil {
		return problem.New("remove it", "line %d contains the control character %q", lineAt(source, at[0]), source[at[0]:at[1]])
	}
	if at := pastedSpace.FindStringIndex(source); at != nil {
		return pastedSpaceError(lineAt(source, at[0]))
	}
	if strings.Contains(message, "incompatible YAML document") {
		return problem.New("remove the directive", "the %%YAML directive names a version other than 1.1 and 1.2")
	}
	if strings.Contains(message, "unknown anchor") {
		return problem.New("define the anchor first, or put the value in quotes", "%v", err)
	}
	return problem.New("correct the YAML syntax", "%v", err)
}

// pastedSpaceError rejects a no-break space after a colon or a dash. The line looks like part of a map
// or a list, but YAML takes it for text.
func pastedSpaceError(line int) error {
	return problem.New("use an ordinary space, or put the text in quotes", "line %d: a no-break space (U+00A0) follows a colon or a dash", line)
}

// yamlConverter converts the nodes of the yaml package, and resolves aliases and merges.
type yamlConverter struct {
	// converted lets all aliases of an anchor share one node. The value is nil during the conversion.
	converted map[*yaml.Node]*node
	merged    int
	// bareAnchors holds the empty values that have an anchor. An alias clears the anchor that it uses.
	bareAnchors []*yaml.Node
}

func (c *yamlConverter) convert(y *yaml.Node) (n *node, err error) {
	if y.Kind == yaml.AliasNode {
		y.Alias.Anchor = ""
		if n, seen := c.converted[y.Alias]; seen && n == nil {
			return nil, problem.New("remove the alias", "line %d: an alias refers to a value that contains it", y.Line)
		} else if seen {
			return n, nil
		}
		return c.convert(y.Alias)
	}
	c.converted[y] = nil
	switch {
	case y.Kind == yaml.ScalarNode:
		n, err = convertScalar(y)
		if y.Anchor != "" && y.Value == "" && y.Style == 0 {
			c.bareAnchors = append(c.bareAnchors, y)
		}
	case y.ShortTag() == "!!map":
		n, err = c.convertMap(y)
	case y.ShortTag() == "!!seq":
		n, err = c.convertList(y)
	default:
		err = unsupportedTag(y)
	}
	c.converted[y] = n
	return n, err
}

// unsupportedTag does not name the tag, which may be a password that begins with an exclamation mark.
func unsupportedTag(y *yaml.Node) error {
	return problem.New("remove the tag, or put the whole value in quotes", "line %d: the value begins with a tag (!) that cannot be stored in a key", y.Line)
}

func convertScalar(y *yaml.Node) (*node, error) {
	n := &node{text: y.Value, line: y.Line}
	switch tagged := y.Style&yaml.TaggedStyle != 0; {
	case y.Tag == "!": // means !!str
	case y.Style == 0 && pastedSpace.MatchString(y.Value):
		return nil, pastedSpaceError(y.Line)
	case y.Style == 0 && needsQuotes(y.Value):
		n.kind = kindPlain
	case !tagged || y.Tag == "!!str":
	case y.Tag == "!!binary":
		b, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(y.Value), ""))
		if err != nil {
			return nil, problem.New("correct the value", "line %d: the !!binary value is not base64", y.Line)
		}
		n.kind, n.text = kindBinary, string(b)
	case y.Tag == "!!float" && decimalInteger.MatchString(y.Value):
		n.kind, n.text = kindPlain, y.Value+".0" // so that it stays a float without its tag
	case y.Tag == plainTag(y.Value):
		n.kind = kindPlain
	default:
		return nil, unsupportedTag(y)
	}
	return n, nil
}

func (c *yamlConverter) convertList(y *yaml.Node) (*node, error) {
	n := &node{kind: kindList, line: y.Line}
	for _, element := range y.Content {
		value, err := c.convert(element)
		if err != nil {
			return nil, err
		}
		n.pushElement(value)
	}
	return n, nil
}

func (c *yamlConverter) convertMap(y *yaml.Node) (*node, error) {
	n := &node{kind: kindMap, line: y.Line}
	var merges []member
	for i := 0; i < len(y.Content); i += 2 {
		key := y.Content[i]
		name, nameErr := c.convert(key)
		value, err := c.convert(y.Content[i+1])
		if err := cmp.Or(nameErr, err); err != nil {
			return nil, err
		}
		m := member{name: name.text, plainName: name.kind == kindPlain, nameLine: key.Line, node: value}
		switch first, _ := utf8.DecodeRuneInString(m.name); {
		case key.Tag == "!!merge" && len(merges) > 0:
			err = problem.New("merge several maps with <<: [*a, *b]", "line %d: << is already defined on line %d", key.Line, merges[0].nameLine)
		case key.Tag == "!!merge":
			merges = append(merges, m)
		case name.kind != kindString && name.kind != kindPlain:
			err = problem.New("put a value such as {{ x }} in quotes", "line %d: a map, a list or binary data is used as a name", key.Line)
		case key.Style == 0 && (unicode.IsSpace(first) || first == '\ufeff' || first == '\u200b'):
			// Text that was pasted from a web page looks indented, but YAML puts it at the top level.
			err = problem.New("indent with ordinary spaces", "line %d: the name begins with the invisible character %U", key.Line, first)
		default:
			err = n.add(m)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(merges) > 0 {
		return n, c.merge(n, merges[0])
	}
	return n, nil
}

// merge adds to n the members of a map or a list of maps whose names n does not have yet.
func (c *yamlConverter) merge(n *node, from member) error {
	sources := []member{from}
	if from.kind == kindList {
		sources = from.members
	}
	for _, source := range sources {
		if source.kind != kindMap {
			return problem.New("refer to a map, as in <<: *defaults", "line %d: only maps can be merged", from.nameLine)
		}
		c.merged += len(source.members)
		if c.merged > 10*maxKeys {
			return errTooLarge
		}
		for _, m := range source.members {
			if _, overridden := n.positions[m.name]; !overridden {
				n.push(m)
			}
		}
	}
	return nil
}

func renderYAML(root *node) ([]byte, error) {
	return yaml.Dump(toYAML(root), yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
}

func toYAML(n *node) *yaml.Node {
	if !n.kind.isContainer() {
		return scalarToYAML(n.kind, n.text)
	}
	y := &yaml.Node{Kind: yaml.SequenceNode}
	if n.kind == kindMap {
		y.Kind = yaml.MappingNode
	}
	for _, m := range n.members {
		switch {
		case n.kind == kindList:
		case m.plainName:
			y.Content = append(y.Content, scalarToYAML(kindPlain, m.name))
		default:
			y.Content = append(y.Content, scalarToYAML(kindString, m.name))
		}
		y.Content = append(y.Content, toYAML(m.node))
	}
	return y
}

// unsafeInBlock matches text that the yaml package does not reproduce exactly without double quotes, and several lines
// with a trailing space, which an editor may strip from a block.
var unsafeInBlock = regexp.MustCompile(`^[\s\p{Z}\x{200b}\x{feff}]|[\x{85}\x{2028}\x{2029}]| \n|\n.* $`)

func scalarToYAML(k kind, text string) *yaml.Node {
	y := &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	switch {
	case k == kindBinary || !utf8.ValidString(text):
		y.Tag, y.Value = "!!binary", base64.StdEncoding.EncodeToString([]byte(text))
	case k == kindString && needsQuotes(text), unsafeInBlock.MatchString(text), pastedSpace.MatchString(text):
		y.Style = yaml.DoubleQuotedStyle
	}
	return y
}
