package login

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/go-bexpr"
	"github.com/hashicorp/go-bexpr/grammar"
)

const (
	maxSelector = 4 << 10
	// maxParserSteps bounds the parser, whose time is exponential in the depth of parentheses.
	maxParserSteps = 200_000
)

// stringLiteral matches a string of a selector, with the operator before or after it that makes it a value.
var stringLiteral = regexp.MustCompile(`((?:==|!=|\bcontains|\bmatches)\s*)?("[^"]*"|` + "`[^`]*`" + `)(\s+(?:not\s+)?in\s)?`)

// protectPaths puts the values that begin with a slash in backquotes. In double quotes, go-bexpr
// parses such a value as a JSON pointer, and drops the slash.
func protectPaths(selector string) string {
	return stringLiteral.ReplaceAllStringFunc(selector, func(match string) string {
		parts := stringLiteral.FindStringSubmatch(match)
		before, literal, after := parts[1], parts[2], parts[3]
		// A string with a backslash or a backquote is not a JSON pointer, and so is parsed correctly.
		if before+after == "" || !strings.HasPrefix(literal, `"/`) || strings.ContainsAny(literal, "\\`") {
			return match
		}
		return before + "`" + strings.Trim(literal, `"`) + "`" + after
	})
}

// matches reports whether the claims satisfy a selector. The empty selector matches all claims.
func (c *Claims) matches(selector string) (bool, error) {
	if selector == "" {
		return true, nil
	}
	e, err := bexpr.CreateEvaluator(protectPaths(selector), bexpr.WithMaxExpressions(maxParserSteps))
	if err != nil {
		return false, err
	}
	return e.Evaluate(map[string]any{"value": c.Values, "list": c.Lists})
}

// checkSelector rejects a selector that is malformed, or that names a claim which c does not have.
// The evaluator accepts unknown names, so that a misspelled name before != would match every login.
func (c *Claims) checkSelector(selector string) error {
	if selector == "" {
		return nil
	}
	if len(selector) > maxSelector {
		return fmt.Errorf("it is longer than %d bytes", maxSelector)
	}
	tree, err := grammar.Parse("", []byte(protectPaths(selector)), grammar.MaxExpressions(maxParserSteps))
	if err == nil {
		err = c.checkExpression(tree, nil)
	}
	if err == nil {
		_, err = c.matches(selector)
	}
	return err
}

// checkExpression checks one node of a selector. bound lists the variables of the enclosing "any"
// and "all" expressions.
func (c *Claims) checkExpression(node any, bound []string) error {
	switch e := node.(type) {
	case *grammar.UnaryExpression:
		return c.checkExpression(e.Operand, bound)
	case *grammar.BinaryExpression:
		if err := c.checkExpression(e.Left, bound); err != nil {
			return err
		}
		return c.checkExpression(e.Right, bound)
	case *grammar.CollectionExpression:
		if err := c.checkPath(e.Selector.Path, bound); err != nil {
			return err
		}
		return c.checkExpression(e.Inner, slices.Concat(bound, []string{e.NameBinding.Default, e.NameBinding.Index, e.NameBinding.Value}))
	case *grammar.MatchExpression:
		if e.Operator == grammar.MatchMatches || e.Operator == grammar.MatchNotMatches {
			if _, err := regexp.Compile(e.Value.Raw); err != nil {
				return err
			}
		}
		return c.checkPath(e.Selector.Path, bound)
	}
	return fmt.Errorf("unsupported expression %T", node)
}

func (c *Claims) checkPath(path, bound []string) error {
	known := len(path) == 1 && slices.Contains(bound, path[0])
	if len(path) == 2 && path[0] == "value" {
		_, known = c.Values[path[1]]
	} else if len(path) == 2 && path[0] == "list" {
		_, known = c.Lists[path[1]]
	}
	if !known {
		return fmt.Errorf("%s is neither value.NAME from the auth method's ClaimMappings, nor list.NAME from its ListClaimMappings", strings.Join(path, "."))
	}
	return nil
}
