package login

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/go-bexpr/grammar"

	"github.com/holdfast-db/holdfast/internal/acl"
)

// publicIssuer matches the issuers that sign a JWT with any audience for every repository, and the URLs of
// their keys. The issuer of one GitHub enterprise has a path.
var publicIssuer = regexp.MustCompile(`^(?:https://)?(token\.actions\.githubusercontent\.com|gitlab\.com)(?:/?$|/\.well-known/|/oauth/|/-/)`)

// chosenClaim matches the claims of those issuers that do not depend on who owns the repository.
var chosenClaim = regexp.MustCompile(`^/?(aud|iss|(head_|base_)?ref(_\w+)?|environment\w*|deployment_tier|event_name|pipeline_source|workflow|runner_environment|\w+_visibility)$`)

// strangers are values of the other claims for a repository that no selector names.
var strangers = []string{
	"any-owner", "any-owner/any-repo", "repo:any-owner/any-repo:ref:refs/heads/main", "repo:any-owner/any-repo:environment:production",
	"project_path:any-owner/any-repo:ref_type:branch:ref:main",
}

// OpenRules returns, by ID, a warning for each of the rules of m that gives a role or a policy to every
// repository of GitHub or GitLab.
func OpenRules(m *acl.AuthMethod, rules []*acl.BindingRule) map[string]string {
	c, err := ParseConfig(m.Config)
	if err != nil {
		return nil
	}
	issuer := publicIssuer.FindStringSubmatch(cmp.Or(c.BoundIssuer, c.OIDCDiscoveryURL, c.JWKSURL))
	if issuer == nil {
		return nil
	}
	chosen := map[string]bool{}
	for claim, name := range c.ClaimMappings {
		chosen["value."+name] = chosenClaim.MatchString(claim)
	}
	warnings, needsRoot, getsRoot := map[string]string{}, false, false
	for _, b := range rules {
		tree, _ := grammar.Parse("", []byte(protectPaths(b.Selector)), grammar.MaxExpressions(maxParserSteps))
		open := b.Selector == "" || strangerGets(true, tree, chosen)
		namesOwner := slices.ContainsFunc(variable.FindAllString(b.BindName, -1), func(v string) bool { return !chosen[strings.Trim(v, "${}")] })
		if b.BindType == bindRoot {
			needsRoot, getsRoot = true, getsRoot || open
		} else if open && !namesOwner {
			warnings[b.ID] = fmt.Sprintf("binding rule %s gives the %s %s to anyone's repository, because %s signs JWTs for all of them; "+
				"give the rule a selector that names your repository or its owner", b.ID, b.BindType, b.BindName, issuer[1])
		}
	}
	if needsRoot && !getsRoot { // Bind denies the login.
		return nil
	}
	return warnings
}

// strangerGets reports whether a part of a selector can have the given result for a repository that it does not name.
func strangerGets(result bool, node any, chosen map[string]bool) bool {
	switch e := node.(type) {
	case *grammar.UnaryExpression:
		return strangerGets(!result, e.Operand, chosen)
	case *grammar.BinaryExpression:
		left, right := strangerGets(result, e.Left, chosen), strangerGets(result, e.Right, chosen)
		if (e.Operator == grammar.BinaryOpAnd) == result {
			return left && right
		}
		return left || right
	case *grammar.MatchExpression:
		negations := []grammar.MatchOperator{grammar.MatchNotEqual, grammar.MatchNotIn, grammar.MatchNotMatches, grammar.MatchIsNotEmpty}
		negated := slices.Contains(negations, e.Operator)
		return chosen[strings.Join(e.Selector.Path, ".")] || slices.ContainsFunc(strangers, func(value string) (matched bool) {
			switch e.Operator {
			case grammar.MatchIn, grammar.MatchNotIn:
				matched = e.Selector.Path[0] == "value" && strings.Contains(value, e.Value.Raw)
			case grammar.MatchMatches, grammar.MatchNotMatches:
				matched, _ = regexp.MatchString(e.Value.Raw, value)
			}
			return matched != negated == result
		})
	}
	return false
}
