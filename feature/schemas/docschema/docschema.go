// Package docschema validates the keys under a prefix as one document, for the schemas of that format. It runs
// in the client, because other writes may change a document key by key, and it need not be valid between them.
package docschema

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
)

// CheckStored validates the stored documents of s.
func CheckStored(ctx context.Context, c *client.Client, s command.Schema) (command.SchemaCheck, error) {
	documents, err := read(ctx, c, s)
	if err != nil {
		return command.SchemaCheck{}, err
	}
	return check(s, documents)
}

// CheckChanges validates the documents of s that the changes affect, as they would be afterwards.
func CheckChanges(ctx context.Context, c *client.Client, s command.Schema, changes []keysync.Change) (command.SchemaCheck, error) {
	stored, err := read(ctx, c, s)
	if err != nil {
		return command.SchemaCheck{}, err
	}
	affected := documents{}
	for _, change := range changes {
		if root, ok := rootOf(s, change.Key); ok {
			affected[root] = stored.at(root)
			if change.Action == keysync.Delete {
				delete(affected[root], change.Key)
			} else {
				affected[root][change.Key] = change.New
			}
		}
	}
	return check(s, affected)
}

// documents holds records by the prefix of their document, and by their key.
type documents map[string]map[string]command.Record

func (d documents) at(root string) map[string]command.Record {
	if d[root] == nil {
		d[root] = map[string]command.Record{}
	}
	return d[root]
}

// rootOf returns the prefix of the document of s that contains key.
func rootOf(s command.Schema, key string) (root string, ok bool) {
	if strings.Contains(s.Prefix, command.SitePlaceholder) {
		root, _, ok = command.AllowanceOf(s.Prefix, key)
		return root, ok
	}
	return s.Prefix, strings.HasPrefix(key, s.Prefix)
}

func read(ctx context.Context, c *client.Client, s command.Schema) (documents, error) {
	fixed, _, _ := strings.Cut(s.Prefix, command.SitePlaceholder)
	records, _, err := c.List(ctx, fixed, client.Consistent())
	all := documents{}
	for _, r := range records {
		if root, ok := rootOf(s, r.Key); ok {
			all.at(root)[r.Key] = r
		}
	}
	return all, err
}

func check(s command.Schema, all documents) (result command.SchemaCheck, _ error) {
	validate, err := valueschema.CompileDocument(s)
	if err != nil {
		return result, err
	}
	for _, root := range slices.Sorted(maps.Keys(all)) {
		records := slices.SortedFunc(maps.Values(all[root]), func(a, b command.Record) int { return cmp.Compare(a.Key, b.Key) })
		if len(records) == 0 { // deleting a whole document is allowed
			continue
		}
		var v *command.Violation
		if text, err := document.Render(document.JSON, records, root); err != nil {
			v = &command.Violation{Reason: err.Error()}
		} else {
			v = validate(text)
		}
		result.Checked += len(records)
		if v != nil {
			v.Key = root
			result.Violations = append(result.Violations, *v)
		}
	}
	return result, nil
}
