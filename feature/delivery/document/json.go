package document

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math/big"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func parseJSON(source string) (*node, error) {
	source = blankComments(source)
	if strings.TrimSpace(source) == "" {
		return &node{kind: kindMap}, nil
	}
	// Unmarshal reports the exact position of an error and limits the nesting. Decoder.Token does neither.
	if bad, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(source), new(json.RawMessage))); ok {
		return nil, explainJSON(source, bad)
	}
	p := jsonParser{source: source, decoder: json.NewDecoder(strings.NewReader(source)), line: 1}
	p.decoder.UseNumber()
	return p.value()
}

// blankComments replaces the // and /* */ comments in source with spaces, and keeps their line breaks.
func blankComments(source string) string {
	text, quoted := []byte(source), false
	for i := 0; i < len(text); i++ {
		length := 0
		switch rest := source[i:]; {
		case quoted && rest[0] == '\\':
			i++
		case rest[0] == '"':
			quoted = !quoted
		case quoted:
		case strings.HasPrefix(rest, "//"):
			comment, _, _ := strings.Cut(rest, "\n")
			length = len(comment)
		case strings.HasPrefix(rest, "/*"):
			comment, _, closed := strings.Cut(rest[2:], "*/")
			if !closed {
				return string(text)
			}
			length = len(comment) + len("/**/")
		}
		for j := i; j < i+length; j++ {
			if text[j] != '\n' {
				text[j] = ' '
			}
		}
		i += max(length-1, 0)
	}
	return string(text)
}

// explainJSON names the usual mistakes in files that people edit.
func explainJSON(source string, err *json.SyntaxError) error {
	_, size := utf8.DecodeLastRuneInString(source[:err.Offset]) // the offset is after the wrong character
	at := int(err.Offset) - size
	line, rest := lineAt(source, at), source[at:]
	switch c, _ := utf8.DecodeRuneInString(rest); {
	case strings.Contains(err.Error(), "unexpected end"):
		return problem.New("check that the file is complete", "line %d: the JSON ends before all brackets and quotes are closed", line)
	case strings.HasPrefix(rest, "/*"):
		return problem.New("close it with */", "line %d: the comment is never closed", line)
	case c == '#':
		return problem.New("begin the comment with //", "line %d: JSON does not allow comments with #", line)
	case (c == '}' || c == ']') && strings.HasSuffix(strings.TrimSpace(source[:at]), ","):
		return problem.New("remove the comma", "line %d: JSON does not allow a comma before %c", lineAt(source, strings.LastIndexByte(source[:at], ',')), c)
	case strings.ContainsRune("'‘’“”„", c):
		return problem.New(`use straight double quotes (")`, "line %d: JSON does not allow the quotation mark %c", line, c)
	case c >= utf8.RuneSelf && !unicode.IsPrint(c):
		return problem.New("remove it, or put the text in double quotes", "line %d: unexpected invisible character %U", line, c)
	}
	// The message of encoding/json quotes the character, which may be part of a secret.
	column := 1 + utf8.RuneCountInString(source[strings.LastIndexByte(source[:at], '\n')+1:at])
	return problem.New("check the commas, the double quotes and the escapes", "line %d: invalid JSON in column %d", line, column)
}

// jsonParser reads valid JSON token by token, which reveals duplicate names.
type jsonParser struct {
	source  string
	decoder *json.Decoder
	line    int
	values  int   // the number of members so far
	counted int64 // the offset up to which line has been counted
}

// value reads the next value or name.
func (p *jsonParser) value() (*node, error) {
	token, raw, err := p.token()
	if err != nil {
		return nil, err
	}
	n := &node{kind: kindPlain, text: raw, line: p.line}
	switch token := token.(type) {
	case string:
		n.kind, n.text = kindString, token
		if strings.Count(token, "\ufffd") > strings.Count(raw, "\ufffd")+strings.Count(strings.ToLower(raw), `\ufffd`) {
			return nil, problem.New("correct the escape", `line %d: a \u escape is only half of a surrogate pair`, p.line)
		}
	case json.Delim:
		n.kind, n.text = kindMap, ""
		if token == '[' {
			n.kind = kindList
		}
		for p.decoder.More() {
			if err := p.member(n); err != nil {
				return nil, err
			}
		}
		_, _, err = p.token()
	}
	return n, err
}

// member reads the next member of the container n.
func (p *jsonParser) member(n *node) error {
	p.values++
	if p.values > maxNodes {
		return errTooLarge
	}
	first, err := p.value()
	if err != nil {
		return err
	}
	if n.kind == kindList {
		n.pushElement(first)
		return nil
	}
	value, err := p.value()
	if err != nil {
		return err
	}
	return n.add(member{name: first.text, nameLine: first.line, node: value})
}

// token returns the next token, and its text as it was typed.
func (p *jsonParser) token() (token json.Token, raw string, err error) {
	start := p.decoder.InputOffset()
	token, err = p.decoder.Token()
	end := p.decoder.InputOffset()
	p.line += strings.Count(p.source[p.counted:end], "\n")
	p.counted = end
	return token, strings.TrimLeft(p.source[start:end], " \t\n,:"), err
}

func renderJSON(root *node) ([]byte, error) {
	var compact, indented bytes.Buffer
	if err := writeJSON(&compact, root); err != nil {
		return nil, err
	}
	err := json.Indent(&indented, bytes.TrimSpace(compact.Bytes()), "", "  ")
	return append(indented.Bytes(), '\n'), err
}

func writeJSON(b *bytes.Buffer, n *node) error {
	switch {
	case n.kind.isContainer():
		return writeJSONContainer(b, n)
	case n.kind == kindBinary:
		return writeJSONString(b, base64.StdEncoding.EncodeToString([]byte(n.text)))
	case !utf8.ValidString(n.text):
		return problem.New("use --format yaml, or holdfast kv pull", "the value of %q is not UTF-8, which JSON requires", n.key)
	case n.kind == kindPlain:
		if literal, ok := jsonLiteral(n.text); ok {
			b.WriteString(literal)
			return nil
		}
	}
	return writeJSONString(b, n.text)
}

func writeJSONContainer(b *bytes.Buffer, n *node) error {
	brackets := "[]"
	if n.kind == kindMap {
		brackets = "{}"
	}
	b.WriteByte(brackets[0])
	for i, m := range n.members {
		if i > 0 {
			b.WriteByte(',')
		}
		if n.kind == kindMap {
			if err := writeJSONString(b, m.name); err != nil {
				return err
			}
			b.WriteByte(':')
		}
		if err := writeJSON(b, m.node); err != nil {
			return err
		}
	}
	return b.WriteByte(brackets[1])
}

func writeJSONString(b *bytes.Buffer, s string) error {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	return e.Encode(s)
}

var (
	decimalNumber = regexp.MustCompile(`^(?:\+|(-))?(?:(0|[1-9]\d*)(?:\.|(\.\d+))?|(\.\d+))([eE][-+]?\d+)?$`)
	radixNumber   = regexp.MustCompile(`^0(x[\da-fA-F]+|o[0-7]+)$`)
)

// jsonLiteral returns the JSON form of a plain scalar. It reports false if JSON has no such value, or
// if YAML's versions disagree about it, as they do about no and 0042.
func jsonLiteral(text string) (string, bool) {
	switch plainTag(text) {
	case "!!null":
		return "null", true
	case "!!bool":
		return strings.ToLower(text), true
	}
	if m := decimalNumber.FindStringSubmatch(text); m != nil {
		sign, whole, fraction, exponent := m[1], cmp.Or(m[2], "0"), m[3]+m[4], m[5]
		return sign + whole + fraction + exponent, true
	}
	if radixNumber.MatchString(text) {
		n, ok := new(big.Int).SetString(text, 0)
		return n.String(), ok
	}
	return "", false
}
