package acl

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestParse_AcceptsHCLAndJSON(t *testing.T) {
	want := []Rule{
		{Resource: Operator, Access: Read},
		{Resource: ACL, Access: Write},
		{Resource: Key, Name: "app/", Prefix: true, Access: List},
		{Resource: Key, Name: "app/x", Access: Deny},
		{Resource: Session, Prefix: true, Access: Write},
		{Resource: Agent, Name: "n1", Access: Read},
	}
	for form, text := range map[string]string{
		"HCL": `
			# who deploys
			operator = "read"
			acl      = "write" // all of it
			key_prefix "app/" { policy = "list" }
			key "app/x" {
				policy = "deny" }
			session_prefix "" { policy = "write" }
			agent "n1" { policy = "read" } service "web" { policy = "write" intentions = "read" }
			keyring = "read"
		`,
		"JSON": `{
			"operator": "read", "acl": "write", "keyring": "read",
			"key_prefix": {"app/": {"policy": "list"}}, "key": {"app/x": {"policy": "deny"}},
			"session_prefix": {"": {"policy": "write"}}, "agent": {"n1": {"policy": "read"}},
			"service": {"web": {"policy": "write", "intentions": "read"}}
		}`,
		"with a byte order mark, and lines of Windows": "\ufeffoperator = \"read\"\r\nacl = \"write\"\r\nkey_prefix \"app/\" {\r\n policy = \"list\"\r\n}\r\n" +
			"key \"app/x\" { policy = \"deny\" }\r\nsession_prefix \"\" { policy = \"write\" }\r\nagent \"n1\" { policy = \"read\" }\r\nnode \"x\" { policy = \"read\" }\r\nmesh = \"read\"",
	} {
		rules, notes, err := Parse(text)
		if err != nil {
			t.Errorf("%s: %v", form, err)
			continue
		}
		less := func(a, b Rule) int { return strings.Compare(a.String(), b.String()) }
		slices.SortFunc(rules, less)
		sorted := slices.SortedFunc(slices.Values(want), less)
		if !slices.Equal(rules, sorted) {
			t.Errorf("%s: %v\nwant %v", form, rules, sorted)
		}
		if len(notes) != 2 {
			t.Errorf("%s: %q, where two rules do nothing", form, notes)
		}
	}
}

func TestParse_RejectsInvalidRulesWithLineNumber(t *testing.T) {
	for text, want := range map[string]string{
		"key \"a\" {\n policy = \"wrte\" }":             `line 2: the policy of a rule for key must be "read", "list", "write" or "deny"`,
		`operator = "list"`:                             `line 1: the policy of a rule for operator must be "read", "write" or "deny"`,
		"\nkeys \"a\" { policy = \"read\" }":            "line 2: unknown resource type keys",
		`key "a" { }`:                                   `line 1: key "a" has no policy`,
		`key "a" { policy = "read"`:                     "line 1: ",
		`{"key": {"a": "read"}}`:                        "a rule for key must be written",
		`key_prefix "a" "b" { policy = "read" }`:        "line 1: b is not a valid field in a rule for key_prefix",
		`key "a" { policy = "read" sentinel { } }`:      "line 1: sentinel is not a valid field in a rule for key",
		`operator = true`:                               `line 1: the policy of a rule for operator must be`,
		`operator "x" { policy = "read" }`:              "line 1: x is not a valid field in a rule for operator",
		strings.Repeat("#", MaxPolicySize+1):            "but the limit is",
		`{"key_prefix": {"": {"policy": "write"},`:      "the JSON is truncated or invalid",
		strings.Repeat("a{", 100_000):                   "more than 8 levels deep",
		"# {{{{{{{{{\nkey \"{{{{{{{{{\" { }":            "has no policy",
		`[1]`:                                           "",
		"key_prefix \"a\" {\n policy = 7\n}":            "line 2: the policy of a rule for key must be",
		`key_prefix = "read"`:                           "line 1: a rule for key_prefix must be written",
		`{"key": {"a": {"policy": "read"}}, "ky": "x"}`: "unknown resource type ky",
	} {
		if _, _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %v, want %q", text, err, want)
		}
	}
	if rules, notes, err := Parse(" \n"); len(rules)+len(notes) > 0 || err != nil {
		t.Errorf("no rules: %v, %q, %v", rules, notes, err)
	}
}

func TestAuthorizer_LongestMatchWins(t *testing.T) {
	rules, _, err := Parse(`
		key_prefix "" { policy = "read" }
		key_prefix "app/" { policy = "write" }
		key_prefix "app/secret/" { policy = "deny" }
		key "app/secret/open" { policy = "read" }
		key "app/secret/open2" { policy = "write" }
		key "one" { policy = "write" }
		key_prefix "one" { policy = "deny" }
		operator = "read"
	`)
	if err != nil {
		t.Fatal(err)
	}
	a := New(rules, Deny)
	for _, c := range []struct {
		access Access
		of     Resource
		name   string
		may    bool
	}{
		{Read, Key, "x", true}, {Write, Key, "x", false}, {List, Key, "x", false},
		{Write, Key, "app/x", true}, {List, Key, "app/", true}, {Write, Key, "app", false},
		{Read, Key, "app/secret/x", false}, {Read, Key, "app/secret/open", true}, {Write, Key, "app/secret/open", false},
		{Write, Key, "app/secret/open2", true}, {Read, Key, "app/secret/open1", false}, {Write, Key, "app/secrets", true},
		{Write, Key, "one", true}, {Read, Key, "ones", false},
		{Read, Operator, "", true}, {Write, Operator, "", false}, {Read, ACL, "", false}, {Write, Session, "n1", false},
	} {
		if d := a.Decide(c.access, c.of, c.name); d.Allowed != c.may {
			t.Errorf("%v %v %q: %v by %v", c.access, c.of, c.name, d.Allowed, d.Rule)
		}
	}
	for prefix, may := range map[string]bool{"app/": false, "app/x": true, "app/secret/open2": true, "": false, "on": false, "app/secret/": false} {
		// The key "app/secret/open2" is writable, but longer keys with that prefix are denied.
		if prefix == "app/secret/open2" {
			may = false
		}
		if got := a.DecideTree(Write, Key, prefix).Allowed; got != may {
			t.Errorf("write all under %q: %v", prefix, got)
		}
	}
}

func TestAuthorizer_DenyWithLeadingSlashAlsoDeniesPlainKey(t *testing.T) {
	rules, notes, err := Parse(`key_prefix "" { policy = "write" } key_prefix "/secret/" { policy = "deny" }`)
	if a := New(rules, Deny); err != nil || len(notes) != 1 || a.May(Read, Key, "secret/a") || a.May(Read, Key, "/secret/a") || !a.May(Read, Key, "a") {
		t.Errorf("%v, %q, %v", rules, notes, err)
	}
}

func TestAuthorizer_DefaultDoesNotGrantACLAccess(t *testing.T) {
	a := New(nil, Write)
	if !a.May(Write, Key, "a") || !a.DecideTree(Write, Key, "").Allowed || !a.May(Write, Operator, "") || a.May(Read, ACL, "") {
		t.Error("what is allowed where no rule says is everything but tokens")
	}
}

// If two policies have rules for the same name, deny wins, and otherwise the rule that grants the
// most.
func TestAuthorizer_MergesDuplicateRulesLikeConsul(t *testing.T) {
	for _, c := range []struct{ a, b, want Access }{{Read, Write, Write}, {Deny, Write, Deny}, {List, Read, List}, {List, Write, Write}} {
		for _, rules := range [][]Rule{{{Name: "a", Access: c.a}, {Name: "a", Access: c.b}}, {{Name: "a", Access: c.b}, {Name: "a", Access: c.a}}} {
			if got := New(rules, Deny).Decide(Read, Key, "a").Rule.Access; got != c.want {
				t.Errorf("%v and %v: %v", c.a, c.b, got)
			}
		}
	}
}

// FuzzAuthorizer compares the tree lookup with a linear search through all rules.
func FuzzAuthorizer(f *testing.F) {
	f.Add("a/:w a/b/:d a/b/c=r :r", "a/b/c")
	f.Add("a:r ab:d abc=w", "ab")
	f.Add("", "x")
	f.Fuzz(func(t *testing.T, text, name string) {
		var rules []Rule
		for word := range strings.FieldsSeq(text) {
			i := strings.LastIndexAny(word, ":=")
			if i < 0 || i+1 == len(word) {
				return
			}
			rules = append(rules, Rule{Name: word[:i], Prefix: word[i] == ':', Access: Deny + Access(word[i+1])%4})
		}
		a := New(slices.Clone(rules), Deny)
		other := "" // a byte that occurs in no rule's name
		for c := byte(1); strings.Contains(text, other) && c > 0; c++ {
			other = string([]byte{c})
		}
		decide := func(name string) Access {
			best := Rule{Access: Deny}
			found := false
			for _, r := range rules {
				if r.Name != name && !(r.Prefix && strings.HasPrefix(name, r.Name)) {
					continue
				}
				longer := len(r.Name) - len(best.Name)
				if longer == 0 {
					longer = compareBool(best.Prefix, r.Prefix)
				}
				if !found || longer > 0 || (longer == 0 && precedence(r) > precedence(best)) {
					best, found = r, true
				}
			}
			return best.Access
		}
		for _, access := range []Access{Read, List, Write} {
			if got, want := a.May(access, Key, name), allows(decide(name), access); got != want {
				t.Errorf("%q: %v %q: %v, want %v", text, access, name, got, want)
			}
			// To check a whole prefix, check the name of each rule under it and one name that is in
			// no rule.
			want := allows(decide(name+other), access)
			for _, r := range rules {
				if strings.HasPrefix(r.Name, name) {
					want = want && allows(decide(r.Name), access) && (!r.Prefix || allows(decide(r.Name+other), access))
				}
			}
			if got := a.DecideTree(access, Key, name).Allowed; got != want {
				t.Errorf("%q: %v all under %q: %v, want %v", text, access, name, got, want)
			}
		}
	})
}

// BenchmarkMay measures one access check against a policy with 1,000 rules.
func BenchmarkMay(b *testing.B) {
	var rules []Rule
	for i := range 1000 {
		rules = append(rules, Rule{Name: fmt.Sprintf("team-%d/", i), Prefix: true, Access: Write})
	}
	a := New(rules, Deny)
	for b.Loop() {
		if !a.May(Write, Key, "team-517/app/config") {
			b.Fatal("refused")
		}
	}
}

func TestParse_HandlesEscapesAndAsterisksInNames(t *testing.T) {
	rules, _, err := Parse(`{"key": {"a\/\ud83d\ude00\"\\<": {"policy": "deny"}}}`)
	if err != nil || len(rules) != 1 || rules[0].Name != "a/\U0001F600\"\\<" {
		t.Errorf("%v, %v", rules, err)
	}
	if _, notes, err := Parse(`key_prefix "a/*" { policy = "deny" }`); err != nil || len(notes) != 1 {
		t.Errorf("of a star: %q, %v", notes, err)
	}
	if _, _, err := Parse(`key "\400" { policy = "deny" }`); err == nil {
		t.Error("an escape that means nothing is taken")
	}
}

func TestParse_RejectsLevelsThatHaveNoEffectInConsul(t *testing.T) {
	for text, accepted := range map[string]bool{`acl = "WRITE"`: false, `operator = "Read"`: false, `key "a" { policy = "WRITE" }`: true} {
		if _, _, err := Parse(text); (err == nil) != accepted {
			t.Errorf("%s: %v", text, err)
		}
	}
}
