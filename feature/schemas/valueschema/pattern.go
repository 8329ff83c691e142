package valueschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

const (
	// maxPattern is the maximum length of a regular expression in bytes.
	maxPattern = 8 << 10
	// maxPatternSize limits the compiled size of one regular expression, and maxPatternsSize that of all in a schema.
	maxPatternSize, maxPatternsSize = 100_000, 200_000
	// backtrackingSize is the size that is charged for the stack of a backtracking pattern.
	backtrackingSize = 500
	// maxBacktracking is the time in backtracking patterns that uses up the budget of a value.
	maxBacktracking = time.Second
)

// patternSet compiles the patterns of one JSON Schema.
type patternSet struct {
	compiled map[string]jsonschema.Regexp
	size     int // of the distinct patterns
}

// compile implements jsonschema.RegexpEngine.
func (ps *patternSet) compile(text string) (_ jsonschema.Regexp, err error) {
	if ps.compiled[text] == nil {
		err = ps.add(text)
	}
	return ps.compiled[text], err
}

// add uses Go's engine, which takes linear time, for every pattern whose syntax it accepts.
func (ps *patternSet) add(text string) error {
	if ps.size > maxPatternsSize {
		return errPatternsTooLarge
	}
	p, err := compilePattern(text)
	if err == nil {
		ps.compiled[text], ps.size = p, ps.size+p.size
	}
	if _, ok := errors.AsType[*syntax.Error](err); !ok {
		return err
	}
	re, err := regexp2.Compile(text, regexp2.ECMAScript|regexp2.Unicode)
	if err != nil && !strings.Contains(strings.ToLower(text), `\p{`) { // Unicode mode forbids needless escapes, such as \_
		re, err = regexp2.Compile(text, regexp2.ECMAScript)
	}
	if err == nil {
		re.MatchTimeout = maxBacktracking
		ps.compiled[text], ps.size = backtracking{re}, ps.size+backtrackingSize+len(text)
	}
	return err
}

var errPatternsTooLarge = errors.New("the patterns of the JSON Schema are too large together")

// backtracking is a pattern that needs ECMAScript's syntax. The cost of a match cannot be predicted.
type backtracking struct{ *regexp2.Regexp }

// MatchString implements jsonschema.Regexp, which has no errors. It panics with p if the match runs out of
// time or memory, because under "not" a mismatch would make the value valid. rules.checkValue recovers.
func (p backtracking) MatchString(text string) bool {
	matches, err := p.Regexp.MatchString(text)
	if err != nil {
		panic(p)
	}
	return matches
}

// pattern is a regular expression. A match takes time proportional to size and to the length of the text.
type pattern struct {
	*regexp.Regexp
	size int
}

func compilePattern(text string) (*pattern, error) {
	if len(text) > maxPattern {
		return nil, fmt.Errorf("it is longer than %d bytes", maxPattern)
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	p := &pattern{size: patternSize(tree)}
	if p.size > maxPatternSize {
		return nil, errors.New("it repeats too much")
	}
	p.Regexp, err = regexp.Compile(text)
	return p, err
}

// patternSize estimates the number of instructions that an expression compiles to.
func patternSize(re *syntax.Regexp) int {
	size := 1 + len(re.Rune)
	if re.Op == syntax.OpCharClass { // the ranges take memory, but little time
		size = 1 + len(re.Rune)/64
	}
	for _, sub := range re.Sub {
		size += patternSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(1, re.Min, re.Max)
	}
	return size
}
