package command

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/pathmatch"
)

// Deploy sets and deletes keys under a prefix in one revision. If a condition fails, it changes nothing and
// Result.OK is false. Unlike a Txn, it returns no records, so its result is small however many keys it has.
type Deploy struct {
	// Keys has only the verbs in deployVerbs, for keys under Prefix.
	Keys   Txn
	Prefix string
	// If is nil if the deploy does not depend on the other keys under Prefix.
	If *PrefixCondition
}

var deployVerbs = []Verb{VerbSet, VerbDelete, VerbCheckIndex, VerbCheckNotExists}

// PrefixCondition requires that the keys under a prefix are as they were at a revision.
//
// A key that was written since has a higher ModifyRevision. A deleted key leaves a trace only in history, of which
// members hold different parts, so the state machine compares the number of keys instead.
type PrefixCondition struct {
	Revision uint64
	// Ignore is like DeployRequest.Ignore.
	Ignore []string
	// Patterns match further names to ignore.
	Patterns pathmatch.Patterns
	// Count is the number of keys at Revision, apart from the ignored ones. Counted is false if history no longer
	// showed that number. The state machine then relies on its record of the prefix's last deploy or deletion.
	Count   uint64
	Counted bool
}

// KeyScanner is like View.ScanKeys.
type KeyScanner func(prefix, after string, fn func(key string, modified uint64) bool) error

// Scan calls fn for each key under prefix that is not ignored, until fn returns false. It seeks past ignored prefixes.
func (c *PrefixCondition) Scan(scan KeyScanner, prefix string, fn func(key string, modified uint64) bool) error {
	ignored := make(map[string]bool, len(c.Ignore))
	for _, name := range c.Ignore {
		ignored[name] = true
	}
	for after, seeks := "", true; seeks; {
		seeks = false
		err := scan(prefix, after, func(key string, modified uint64) bool {
			name := key[len(prefix):]
			matched, matches := c.Patterns.Match(name)
			for folder := range Folders(name) {
				seeks = folder != "" && (ignored[folder] || (matches && len(folder) > len(matched)))
				if seeks {
					after = max(prefix+folder+"\xff", strings.Clone(key))
					return false
				}
			}
			return matches || ignored[name] || fn(key, modified)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Kind implements Command.
func (*Deploy) Kind() Kind { return KindDeploy }

func (c *Deploy) validate() error {
	for _, op := range c.Keys.Ops {
		if !slices.Contains(deployVerbs, op.Verb) || op.TTL != 0 || !strings.HasPrefix(op.Key, c.Prefix) {
			return ErrInvalidCommand.With("%v in a deploy", op.Verb)
		}
	}
	return validPrefix(c.Prefix)
}

// op describes the condition, which follows the other operations, as a check of the whole prefix.
func (c *Deploy) op(i int) (TxnOp, bool) {
	if c.If != nil && i == len(c.Keys.Ops) {
		return TxnOp{Verb: VerbCheckTree, Key: c.Prefix, Index: c.If.Revision}, true
	}
	return c.Keys.op(i)
}

func (c *Deploy) withRoot(root string) Command {
	return &Deploy{Prefix: root + c.Prefix, Keys: *c.Keys.withRoot(root).(*Txn), If: c.If}
}

func (c *Deploy) traits() Traits {
	t := c.Keys.traits()
	t.Protocol = ProtocolDeploys
	if c.conditionForm() == withPatterns {
		t.Protocol = ProtocolPatterns
	}
	return t
}

// The forms of a deploy's condition in the log.
const (
	unconditional byte = iota
	withNames
	withPatterns
)

func (c *Deploy) conditionForm() byte {
	switch {
	case c.If == nil:
		return unconditional
	case len(c.If.Patterns) == 0:
		return withNames
	}
	return withPatterns
}

func (c *Deploy) append(b []byte) []byte {
	size := 0
	for _, op := range c.Keys.Ops {
		size += 32 + len(op.Key) + len(op.Value)
	}
	b = append(bytesutil.AppendText(bytesutil.GrowLarge(b, size), c.Prefix), c.conditionForm())
	if c.If != nil {
		b = binary.AppendUvarint(binary.AppendUvarint(b, c.If.Revision), c.If.Count)
		b = appendNames(appendBool(b, c.If.Counted), c.If.Ignore)
	}
	if c.conditionForm() == withPatterns {
		b = appendNames(b, c.If.Patterns)
	}
	return c.Keys.append(b)
}

func appendNames(b []byte, names []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(names)))
	for _, name := range names {
		b = bytesutil.AppendText(b, name)
	}
	return b
}

func (r *reader) names() (names []string) {
	for n := r.Uvarint(); n > 0 && !r.Failed(); n-- {
		names = append(names, r.string())
	}
	return names
}

func decodeDeploy(body *reader) (*Deploy, error) {
	c := &Deploy{Prefix: body.string()}
	form := body.Byte()
	if form != unconditional {
		c.If = &PrefixCondition{Revision: body.Uvarint(), Count: body.Uvarint(), Counted: body.Byte() == 1, Ignore: body.names()}
	}
	if form == withPatterns {
		c.If.Patterns = body.names()
	}
	keys, err := decodeTxn(body)
	if err != nil {
		return nil, err
	}
	c.Keys = *keys
	return c, nil
}
