package command

import (
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
)

// MaxSchemas is the maximum number of schemas.
const MaxSchemas = 256

// SchemaRules are the requirements of a schema. An empty field requires nothing.
type SchemaRules struct {
	// Format is "json", "yaml", "toml", "int" or "document".
	Format string `json:",omitempty"`
	// JSONSchema is a JSON Schema that the parsed value must satisfy. It needs a Format.
	JSONSchema json.RawMessage `json:",omitempty"`
	// KeyPattern is a regular expression that must match the whole rest of the key after the prefix.
	KeyPattern string `json:",omitempty"`
}

// Schema restricts the keys under a prefix. Prefix and Match together identify it.
type Schema struct {
	// Prefix may contain {site}, which stands for the name of any site.
	Prefix string
	// Match, if not empty, limits the schema to the keys whose last segment matches this glob.
	Match string `json:",omitempty"`
	SchemaRules
	// ModifyIndex is the revision at which the schema last changed.
	ModifyIndex uint64 `json:",omitempty"`
}

// SettingName returns the name of the setting that holds the schema. Match must not contain a slash.
func (s *Schema) SettingName() string { return SettingsOfSchemas + s.Match + "/" + s.Prefix }

// ChangesSchemas reports whether c sets or removes a schema.
func ChangesSchemas(c Command) bool {
	return slices.ContainsFunc(TraitsOf(c).Settings, func(s SettingChange) bool { return strings.HasPrefix(s.Name, SettingsOfSchemas) })
}

// Violation describes why a key or its value does not satisfy a schema.
type Violation struct {
	Key string
	// Place is a JSON pointer, or a line and usually a column. It is empty if the whole value or the key is at fault.
	Place  string `json:",omitempty"`
	Reason string
}

// Error returns the quoted key, followed by the place and the reason.
func (v *Violation) Error() string {
	if v.Place == "" {
		return fmt.Sprintf("%q: %s", v.Key, v.Reason)
	}
	return fmt.Sprintf("%q at %s: %s", v.Key, v.Place, v.Reason)
}

// Unwrap returns the violation as an ErrSchemaViolation.
func (v *Violation) Unwrap() error { return ErrSchemaViolation.With("%s", v.Error()) }

// SchemaCheck is one page of the result of validating stored keys.
type SchemaCheck struct {
	// Checked is the number of keys to which a schema applied.
	Checked    int
	Violations []Violation
	// Partial is set if the token may not read all keys under the prefix. Hidden keys are not checked.
	Partial bool `json:",omitempty"`
	// After is the key after which the next page starts, or empty on the last page.
	After string `json:",omitempty"`
}

// ValidatedOps yields the operations of c to which schemas apply, with their positions in [Ops]. These are
// all that put a value, apart from the exemptions below, so a new command is validated by default.
func ValidatedOps(c Command) iter.Seq2[int, TxnOp] {
	return func(yield func(int, TxnOp) bool) {
		for i := 0; c != nil; i++ {
			if op, ok := c.op(i); !ok || (op.Verb.Puts() && !exemptFromSchemas(c, i) && !yield(i, op)) {
				return
			}
		}
	}
}

// DocumentOps is like ValidatedOps for the schemas of documents. It adds the deletes, the renewals with a TTL, and the
// writes of a rollout that is not rolled back, because a document also depends on its other keys.
func DocumentOps(c Command) iter.Seq2[int, TxnOp] {
	return func(yield func(int, TxnOp) bool) {
		step, isStep := c.(*RolloutStep)
		for i := 0; c != nil; i++ {
			op, ok := c.op(i)
			if !ok {
				return
			}
			applies := !exemptFromSchemas(c, i) || (isStep && !step.Restores)
			changes := op.Verb.Puts() || op.Verb.Deletes() || op.TTL != 0
			if applies && changes && !yield(i, op) {
				return
			}
		}
	}
}

// exemptFromSchemas reports whether operation i of c keeps the key's value, or belongs to a rollout, or to a
// mirror, which must follow its source.
func exemptFromSchemas(c Command, i int) bool {
	switch c := c.(type) {
	case *Once:
		return exemptFromSchemas(c.Command, i)
	case *Unlock, *Withdraw:
		return true
	case *RolloutStep: // its version was validated at the start, and a rollback must not be stopped
		return true
	case *RemoteCopy:
		return c.Mirror != "" || c.Writes[i].Touch
	}
	return false
}
