package schemas

import (
	"bytes"
	"cmp"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// A page of a check ends once it has reached one of these limits.
const checkPageKeys, checkPageBytes, checkPageTime = 10_000, 1 << 20, 2 * time.Second

// postSchemaCheck serves POST /v1/schema-check/PREFIX. It validates one page of stored keys, against the rules in
// the body or, if it has none, against the stored schemas.
func (a *api) postSchemaCheck(x *http.Exchange) error {
	schema, err := namedSchema(x)
	if err == nil {
		err = decodeRules(x, &schema.SchemaRules)
	}
	if err != nil {
		return err
	}
	schemas, err := a.schemasToCheck(x, schema)
	if err != nil {
		return err
	}
	prefix, _, perSite := strings.Cut(schema.Prefix, command.SitePlaceholder)
	selects := func(key string) bool {
		if perSite {
			if _, _, ok := command.AllowanceOf(schema.Prefix, key); !ok {
				return false
			}
		}
		return strings.HasPrefix(key, prefix) && (schemas.Covers(x.Root()+key) || schemas.InDocument(x.Root()+key))
	}
	page := command.SchemaCheck{Violations: []command.Violation{}, After: x.Query.Get(http.ParamAfter)}
	if page.After == "" { // Waiters come first, because their values may move to the keys at any time.
		err = a.checkWaiters(x, &page, schemas, selects)
	}
	if err == nil {
		err = a.checkKeys(x, &page, schemas, prefix, selects)
	}
	page.Partial = page.Partial || !x.MayReadTree(prefix)
	return x.ReplyOrFail(page, err)
}

// schemasToCheck compiles the schema of a request, or returns the stored ones if it has no rules.
func (a *api) schemasToCheck(x *http.Exchange, schema command.Schema) (*valueschema.Set, error) {
	if schema.Format+schema.KeyPattern+schema.Match == "" && schema.JSONSchema == nil {
		return a.readSchemas(x, command.ReadConsistent)
	}
	if err := x.Need(acl.Write, acl.Operator, ""); err != nil {
		return nil, err
	}
	return a.compileSchema(schema)
}

// readValues returns the selected records of the next page under prefix, and the key after which to continue, if any.
// It copies them, because validation may take too long to hold a view.
func readValues(
	x *http.Exchange, mode command.ReadMode, prefix, after string, selects func(command.View, command.Record) bool,
) (values []command.KV, next string, err error) {
	_, err = x.Store.Read(x.Context(), command.ReadOptions{Mode: mode}, func(v command.View) error {
		values, next = nil, ""
		count, size := 0, 0
		return v.Scan(prefix, after, func(rec command.Record) bool {
			if selects(v, rec) {
				values = append(values, command.KV{Key: strings.Clone(rec.Key), Value: bytes.Clone(rec.Value)})
			}
			if count, size = count+1, size+len(rec.Key)+len(rec.Value); count == checkPageKeys || size >= checkPageBytes {
				next = strings.Clone(rec.Key)
			}
			return next == ""
		})
	})
	return values, next, err
}

// checkKeys validates the selected keys that follow page.After, and advances it.
func (a *api) checkKeys(x *http.Exchange, page *command.SchemaCheck, schemas *valueschema.Set, prefix string, selects func(key string) bool) error {
	records, next, err := readValues(x, command.ReadConsistent, prefix, page.After, func(_ command.View, rec command.Record) bool { return selects(rec.Key) })
	if err != nil {
		return err
	}
	previous, began := page.After, time.Now()
	page.After = next
	for _, rec := range records {
		err := addViolation(page, validateValue(x, schemas, rec.Key, rec.Value))
		if err == nil && schemas.InDocument(x.Root()+rec.Key) {
			err = a.checkDocuments(x, page, schemas, rec.Key, previous)
		}
		if err != nil {
			return err
		}
		page.Checked, previous = page.Checked+1, rec.Key
		if time.Since(began) > checkPageTime {
			page.After = rec.Key
			break
		}
	}
	return nil
}

// checkDocuments validates the documents that begin with key, which follows the key previous.
func (a *api) checkDocuments(x *http.Exchange, page *command.SchemaCheck, schemas *valueschema.Set, key, previous string) error {
	if previous != "" {
		previous = x.Root() + previous
	}
	documents, err := command.ReadWith(x.Context(), a.server.Unguarded(), command.ReadStale, func(v command.View) ([]*valueschema.Document, error) {
		return schemas.StoredDocuments(v, x.Root()+key, previous)
	})
	for _, d := range documents {
		prefix, inside := strings.CutPrefix(d.Prefix, x.Root())
		if !inside || !x.MayReadTree(prefix) {
			page.Partial = true
			continue
		}
		err = cmp.Or(err, addViolation(page, renamed(schemas.ValidateDocuments(chargedTo(x), d), prefix)))
	}
	return err
}

// addViolation adds err to page if it is a violation, and otherwise returns it.
func addViolation(page *command.SchemaCheck, err error) error {
	v, ok := err.(*command.Violation)
	if !ok {
		return err
	}
	page.Violations = append(page.Violations, *v)
	return nil
}
