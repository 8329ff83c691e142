package document

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// kind is the type of a value. The numbers are stored in the flags of keys, and must not change.
type kind uint64

const (
	kindString kind = iota
	// kindPlain is a scalar without quotes that some parser takes for a number, a Boolean, null or a
	// date. It is rendered without quotes again, so each parser reads what it read in the original.
	kindPlain
	kindBinary
	kindMap
	kindList kind = keyrecord.DocumentList
)

func (k kind) isContainer() bool { return k == kindMap || k == kindList }

func encodeFlags(k kind, plainName bool) uint64 {
	switch {
	case plainName:
		return keyrecord.DocumentFlags + keyrecord.DocumentPlainName + uint64(k)
	case k == kindString:
		return 0
	}
	return keyrecord.DocumentFlags + uint64(k)
}

func decodeFlags(flags uint64) (k kind, plainName bool) {
	n := flags - keyrecord.DocumentFlags // smaller flags wrap around, and are out of range too
	if k = kind(n % keyrecord.DocumentPlainName); n >= 2*keyrecord.DocumentPlainName || k > kindList {
		return kindString, false
	}
	return k, n >= keyrecord.DocumentPlainName
}

// node is a value in a document of any format.
type node struct {
	kind    kind
	text    string   // of a scalar
	members []member // of a map or a list
	line    int      // where the value begins, if it was parsed
	key     string   // the key or prefix that holds the value, if it was built from keys

	positions map[string]int // the index in members of each name
}

// member is a value with its name. The name of a list's element is its index.
type member struct {
	name      string
	plainName bool
	nameLine  int
	*node
}

// add appends m to a container. It rejects a duplicate name, because parsers disagree about which
// value counts.
func (n *node) add(m member) error {
	if i, ok := n.positions[m.name]; ok {
		return problem.New("remove one of them", "line %d: %q is already defined on line %d", m.nameLine, m.name, n.members[i].nameLine)
	}
	n.push(m)
	return nil
}

// push appends m, whose name must be new.
func (n *node) push(m member) {
	if n.positions == nil {
		n.positions = map[string]int{}
	}
	n.positions[m.name] = len(n.members)
	n.members = append(n.members, m)
}

// pushElement appends a value to a list.
func (n *node) pushElement(value *node) {
	n.members = append(n.members, member{name: strconv.Itoa(len(n.members)), node: value})
}

// These limits stop a small file whose YAML aliases expand exponentially.
const (
	maxKeys  = 100_000
	maxBytes = 256 << 20
	// maxNodes stops the parsing of a large file early. It leaves room for the maps around maxKeys values.
	maxNodes = 5 * maxKeys
)

// flattener collects the keys of a document.
type flattener struct {
	records []command.Record
	bytes   int
	typed   bool // the format tells strings from other types
}

func (f *flattener) addContainer(prefix string, c member, isRoot bool) error {
	if c.kind == kindList || c.plainName || (len(c.members) == 0 && !isRoot) {
		if err := f.addKey(prefix, c); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		var err error
		switch key := prefix + escapeName(m.name); {
		case len(key) > command.MaxKey:
			err = problem.New("shorten the names, or nest them less deeply", "line %d: the key would be longer than %d bytes", m.line, command.MaxKey)
		case m.kind.isContainer():
			err = f.addContainer(key+"/", m, false)
		default:
			err = f.addKey(key, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *flattener) addKey(key string, m member) error {
	f.bytes += len(key) + len(m.text)
	if len(f.records) == maxKeys || f.bytes > maxBytes {
		return errTooLarge
	}
	flags := encodeFlags(m.kind, m.plainName)
	if flags == 0 && f.typed && LooksTyped(m.text) {
		flags = QuotedFlags
	}
	f.records = append(f.records, command.Record{Key: key, Value: []byte(m.text), Flags: flags})
	return nil
}

var errTooLarge = problem.New("split the file, or use holdfast kv import for bulk data",
	"the document expands to more than %d keys or %d MiB", maxKeys, maxBytes>>20)

// buildTree is the inverse of flattener.
func buildTree(records []command.Record, prefix string) (*node, error) {
	root := &node{kind: kindMap, key: prefix}
	for _, r := range records {
		if err := root.insert(r, strings.TrimPrefix(r.Key, prefix)); err != nil {
			return nil, err
		}
	}
	return root, root.sort()
}

// insert adds r below the container n. rest is the part of its name that follows n's prefix.
func (n *node) insert(r command.Record, rest string) error {
	k, plainName := decodeFlags(r.Flags)
	if rest == "" {
		if len(r.Value) > 0 {
			return problem.New("move the value to another key", "the key %q ends in a slash but has a value, which a document cannot express", r.Key)
		}
		if k == kindList {
			n.kind = kindList
		}
		return nil
	}
	segment, rest, isContainer := strings.Cut(rest, "/")
	name := unescapeName(segment)
	i, exists := n.positions[name]
	switch {
	case exists && (!isContainer || !n.members[i].kind.isContainer()):
		return problem.New("delete or rename one of them", "the keys %q and %q need the same name in the document", n.members[i].key, r.Key)
	case !isContainer:
		if k.isContainer() {
			k = kindString
		}
		n.push(member{name: name, plainName: plainName, node: &node{kind: k, text: string(r.Value), key: r.Key}})
		return nil
	case !exists:
		i = len(n.members)
		n.push(member{name: name, node: &node{kind: kindMap, key: n.key + segment + "/"}})
	}
	if rest == "" {
		n.members[i].plainName = plainName
	}
	return n.members[i].insert(r, rest)
}

// sort orders maps by name and lists by index. A list may have gaps, which deleted keys leave.
func (n *node) sort() error {
	for _, m := range n.members {
		if n.kind == kindList && !isIndex(m.name) {
			return problem.New("rename it to a number, or delete it", "%q is in the list %q, but its name is not an index", m.key, n.key)
		}
		if err := m.sort(); err != nil {
			return err
		}
	}
	n.positions = nil
	slices.SortFunc(n.members, func(a, b member) int {
		if n.kind == kindList && len(a.name) != len(b.name) {
			return cmp.Compare(len(a.name), len(b.name))
		}
		return cmp.Compare(a.name, b.name)
	})
	return nil
}
