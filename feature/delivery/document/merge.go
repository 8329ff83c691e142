package document

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

// Layer holds the keys under one of several prefixes that override each other.
type Layer struct {
	Prefix  string
	Records []command.Record
}

// Merge returns the layers with only those keys that are part of the merged document. It puts each layer over the earlier
// ones by the rules of Superseded and Inherit, and ignores the empty entries that Emptied describes.
//
// A key also overrides a key of an earlier layer if both become the same environment variable. For example, DB_PORT overrides
// db/port, and the result has the name db/port. With keepCase, names that differ in case are different variables. Merge returns
// an error if it is unclear which key is overridden.
func Merge(layers []Layer, keepCase bool) (_ []Layer, ambiguity error) {
	var merged []command.Record // without their prefixes
	owners, result := map[string]int{}, make([]Layer, len(layers))
	for i, l := range layers {
		result[i].Prefix = l.Prefix
		records := slices.Clone(l.Records)
		for j := range records {
			records[j].Key = strings.TrimPrefix(records[j].Key, l.Prefix)
		}
		if len(merged) > 0 {
			ambiguity = cmp.Or(ambiguity, takeNames(records, merged, l.Prefix, keepCase))
			empty := newLayerOverlay(records, merged).emptied()
			records = slices.DeleteFunc(records, func(r command.Record) bool {
				return slices.ContainsFunc(pathsTo(r.Key), func(path string) bool { return empty[path] })
			})
			o := newLayerOverlay(records, merged)
			superseded := o.superseded()
			records, _ = o.inherit() // A layer may change a type on purpose.
			merged = slices.DeleteFunc(merged, func(r command.Record) bool { return superseded[r.Key] })
		}
		for _, r := range records {
			owners[r.Key] = i
		}
		merged = append(slices.DeleteFunc(merged, func(r command.Record) bool { return owners[r.Key] == i }), records...)
	}

	for _, r := range merged {
		l := &result[owners[r.Key]]
		r.Key = l.Prefix + r.Key
		l.Records = append(l.Records, r)
	}
	return result, ambiguity
}

// Superseded returns the names of the stored keys that cannot remain when a document is loaded over
// them. Maps are merged, and every other value is replaced as a whole. Otherwise a list that has
// become shorter would keep its old tail. A map that has only indexes overrides single elements of a list.
func Superseded(loaded, stored []command.Record, prefix string) map[string]bool {
	return newOverlay(loaded, stored, prefix).superseded()
}

// Inherit returns the loaded keys, of which those without a type have taken the type of the stored key, if their value fits it.
// The error names the first key whose value does not fit its stored type.
func Inherit(loaded, stored []command.Record, prefix string) ([]command.Record, error) {
	return newOverlay(loaded, stored, prefix).inherit()
}

// Emptied returns the prefixes of the stored maps and lists whose values an entry without values would erase.
// An empty list may replace a list, unless it is the whole document.
func Emptied(loaded, stored []command.Record, prefix string) (prefixes []string) {
	o := newOverlay(loaded, stored, prefix)
	if o.after[""].list && !o.after[""].hasValue && o.before[""].hasValue {
		return []string{prefix}
	}
	for path := range o.emptied() {
		prefixes = append(prefixes, prefix+path)
	}
	slices.Sort(prefixes)
	return prefixes
}

// ReplacesAll reports whether the document is a list and the stored keys are a map, or the reverse.
func ReplacesAll(loaded, stored []command.Record, prefix string) bool {
	o := newOverlay(loaded, stored, prefix)
	before, after := o.before[""], o.after[""]
	return before.container && after.container && before.list != after.list && !o.overridesElements("")
}

// HasValue reports whether a key holds more than a marker, a null or white space.
func HasValue(r command.Record) bool { return len(bytes.TrimSpace(Text(r))) > 0 }

// shape describes what a set of keys has at one path.
type shape struct {
	scalar, container bool // both are set for the keys db and db/host
	list              bool // the container has the marker of a list
	indexes, names    bool // the container has members that can be elements of a list, and members that cannot
	hasValue          bool
}

// overlay is one set of keys that is put over another, under the same prefix.
type overlay struct {
	prefix        string
	top, base     []command.Record
	after, before map[string]shape // of top and base, by the paths from pathsTo
	// keepsPairs lets keys such as log and log/level both stay if base has both. No document can, but an environment can.
	keepsPairs bool
}

func newOverlay(top, base []command.Record, prefix string) *overlay {
	before := shapesOf(base, prefix, nil)
	return &overlay{prefix: prefix, top: top, base: base, before: before, after: shapesOf(top, prefix, before)}
}

func newLayerOverlay(top, base []command.Record) *overlay {
	o := newOverlay(top, base, "")
	o.keepsPairs = true
	return o
}

// shapesOf returns the shapes of the keys. An unquoted number, as in "80: http", is an index only if base has such an element.
func shapesOf(records []command.Record, prefix string, base map[string]shape) map[string]shape {
	shapes := map[string]shape{}
	for _, r := range records {
		name := strings.TrimPrefix(r.Key, prefix)
		k, plainName := decodeFlags(r.Flags)
		paths, hasValue := pathsTo(name), HasValue(r)
		for i, path := range paths {
			s := shapes[path]
			s.hasValue = s.hasValue || hasValue
			switch {
			case i+1 < len(paths):
				member := paths[i+1]
				_, exists := base[member]
				isName := !isIndex(member[len(path):len(member)-1]) || (plainName && i+2 == len(paths) && !exists)
				s.container, s.indexes, s.names = true, s.indexes || !isName, s.names || isName
			case path == name:
				s.container, s.list = true, k == kindList
			default:
				s.scalar = true
			}
			shapes[path] = s
		}
	}
	return shapes
}

// isIndex reports whether name can be the name of a list's element.
func isIndex(name string) bool {
	i, err := strconv.ParseUint(name, 10, 64)
	return err == nil && strconv.FormatUint(i, 10) == name
}

// overridesElements reports whether top sets single elements of a list in base.
func (o *overlay) overridesElements(path string) bool {
	after := o.after[path]
	return o.before[path].list && !after.list && after.indexes && !after.names
}

// replacesContainer reports whether the map or list that base has at path is replaced as a whole.
func (o *overlay) replacesContainer(path string) bool {
	before, after := o.before[path], o.after[path]
	if after.container {
		return after.list || (before.list && !o.overridesElements(path))
	}
	return after.scalar && !(o.keepsPairs && before.scalar)
}

// replacesScalar reports whether a map or list takes the place of the scalar that base has at path.
func (o *overlay) replacesScalar(path string) bool {
	return o.after[path].container && !(o.keepsPairs && o.before[path].container)
}

// bracketIndex matches an index in the name of a property, such as hosts[1]. Spring Boot writes lists in this way.
var bracketIndex = regexp.MustCompile(`\[\d+\]`)

func (o *overlay) superseded() map[string]bool {
	firstElements, scalars := map[string]bool{}, map[string]bool{}
	for _, r := range o.top {
		scalars[r.Key] = true
		for _, at := range bracketIndex.FindAllStringIndex(r.Key, -1) {
			if r.Key[at[0]:at[1]] == "[0]" && at[0] > len(o.prefix) {
				firstElements[r.Key[:at[0]]] = true
			}
		}
	}

	superseded := map[string]bool{}
	for _, r := range o.base {
		name := strings.TrimPrefix(r.Key, o.prefix)
		isReplaced := func(path string) bool {
			if path == name+"/" {
				return o.replacesScalar(path)
			}
			return o.replacesContainer(path)
		}
		inReplacedList := func(at []int) bool { return firstElements[r.Key[:at[0]]] || scalars[r.Key[:at[0]]] }
		byProperty := firstElements[r.Key] || slices.ContainsFunc(bracketIndex.FindAllStringIndex(r.Key, -1), inReplacedList)
		if byProperty || slices.ContainsFunc(pathsTo(name), isReplaced) {
			superseded[r.Key] = true
		}
	}
	return superseded
}

func (o *overlay) inherit() (_ []command.Record, misfit error) {
	base := make(map[string]command.Record, len(o.base))
	for _, r := range o.base {
		base[r.Key] = r
	}
	records := slices.Clone(o.top)
	for i, r := range records {
		old := base[r.Key]
		if o.overridesElements(strings.TrimPrefix(r.Key, o.prefix)) { // A folder from the web UI would hide the list's marker.
			records[i].Flags = old.Flags
		} else if r.Flags == 0 && !strings.HasSuffix(r.Key, "/") {
			value, flags, err := Fit(old, r.Value)
			if k, _ := decodeFlags(flags); k == kindPlain || flags == QuotedFlags || (k == kindBinary && !utf8.Valid(value)) {
				records[i].Value, records[i].Flags = value, flags
			}
			misfit = cmp.Or(misfit, err)
		}
	}
	return records, misfit
}

// emptied returns the paths at which top has no values, and would replace a map or list that has values.
func (o *overlay) emptied() map[string]bool {
	paths := map[string]bool{}
	for _, r := range o.top {
		for _, path := range pathsTo(strings.TrimPrefix(r.Key, o.prefix)) {
			if before, after := o.before[path], o.after[path]; before.container && o.replacesContainer(path) {
				if before.hasValue && !after.hasValue && !(before.list && after.list) {
					paths[path] = true
				}
				break
			}
		}
	}
	return paths
}

// pathsTo returns the paths from the root, which is "", to a key. All others end in a slash, so that
// a scalar and a container with the same name have the same path.
func pathsTo(name string) []string {
	paths := []string{""}
	for segment := range strings.SplitAfterSeq(name, "/") {
		if segment != "" {
			paths = append(paths, paths[len(paths)-1]+strings.TrimSuffix(segment, "/")+"/")
		}
	}
	return paths
}
