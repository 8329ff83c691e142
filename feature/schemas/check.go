package schemas

import (
	"bytes"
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
		return strings.HasPrefix(key, prefix) && schemas.Covers(x.Root()+key)
	}
	page := command.SchemaCheck{Violations: []command.Violation{}, After: x.Query.Get(http.ParamAfter)}
	if page.After == "" { // Waiters come first, because their values may move to the keys at any time.
		err = a.checkWaiters(x, &page, schemas, selects)
	}
	if err == nil {
		err = checkKeys(x, &page, schemas, prefix, selects)
	}
	page.Partial = !x.MayReadTree(prefix)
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
func checkKeys(x *http.Exchange, page *command.SchemaCheck, schemas *valueschema.Set, prefix string, selects func(key string) bool) error {
	records, next, err := readValues(x, command.ReadConsistent, prefix, page.After, func(_ command.View, rec command.Record) bool { return selects(rec.Key) })
	if err != nil {
		return err
	}
	page.After = next
	began := time.Now()
	for _, rec := range records {
		err := validateValue(x, schemas, rec.Key, rec.Value)
		if v, ok := err.(*command.Violation); ok {
			page.Violations = append(page.Violations, *v)
		} else if err != nil {
			return err
		}
		page.Checked++
		if time.Since(began) > checkPageTime {
			page.After = rec.Key
			break
		}
	}
	return nil
}
