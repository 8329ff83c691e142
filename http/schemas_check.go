package http

import (
	"bytes"
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/feature/schemas/valueschema"
)

const (
	// A page of a check ends once it has reached one of these limits.
	checkPageKeys, checkPageBytes, checkPageTime = 1000, 1 << 20, 2 * time.Second
	// maxValidateBody limits the body of POST /v1/validate.
	maxValidateBody = 4 << 20
)

// postSchemaCheck serves POST /v1/schema-check/PREFIX. It validates one page of stored keys, against the rules in
// the body or, if it has none, against the stored schemas.
func (s *Server) postSchemaCheck(x *Exchange) error {
	schema, err := x.namedSchema()
	if err == nil {
		err = x.DecodeSetting("Schema", DecodeStrictly, &schema.SchemaRules)
	}
	if err != nil {
		return err
	}
	schemas, err := x.schemasToCheck(schema)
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
	page := command.SchemaCheck{Violations: []command.Violation{}, After: x.Query.Get(ParamAfter)}
	if page.After == "" { // Waiters come first, because their values may move to the keys at any time.
		err = x.checkWaiters(&page, schemas, selects)
	}
	if err == nil {
		err = x.checkKeys(&page, schemas, prefix, selects)
	}
	page.Partial = !x.MayReadTree(prefix)
	return x.ReplyOrFail(page, err)
}

// schemasToCheck compiles the schema of a request, or returns the stored ones if it has no rules.
func (x *Exchange) schemasToCheck(schema command.Schema) (*valueschema.Set, error) {
	if schema.Format+schema.KeyPattern+schema.Match == "" && schema.JSONSchema == nil {
		return x.readSchemas(command.ReadConsistent)
	}
	if x.guard != nil {
		if err := x.guard.Need(acl.Write, acl.Operator, ""); err != nil {
			return nil, err
		}
	}
	return x.s.compileSchema(schema)
}

// readValues returns the selected records of the next page under prefix, and the key after which to continue, if any.
// It copies them, because validation may take too long to hold a view.
func (x *Exchange) readValues(mode command.ReadMode, prefix, after string, selects func(command.View, command.Record) bool) (values []command.KV, next string, err error) {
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
func (x *Exchange) checkKeys(page *command.SchemaCheck, schemas *valueschema.Set, prefix string, selects func(key string) bool) error {
	records, next, err := x.readValues(command.ReadConsistent, prefix, page.After, func(_ command.View, rec command.Record) bool { return selects(rec.Key) })
	if err != nil {
		return err
	}
	page.After = next
	began := time.Now()
	for _, rec := range records {
		err := x.validateValue(schemas, rec.Key, rec.Value)
		if v, ok := err.(*command.Violation); ok {
			page.Violations = append(page.Violations, *v)
		} else if err != nil {
			return err
		}
		if page.Checked++; time.Since(began) > checkPageTime {
			page.After = rec.Key
			break
		}
	}
	return nil
}

// validateValue validates a value at the client's expense. The key is relative to the token's root.
func (x *Exchange) validateValue(schemas *valueschema.Set, key string, value []byte) error {
	ctx := x.Context()
	if x.guard != nil {
		var author command.Author
		x.Identity().Sign(&author)
		ctx = command.WithAuthor(ctx, &author)
	}
	err := schemas.Validate(ctx, x.Root()+key, value)
	if v, ok := err.(*command.Violation); ok {
		v.Key = key
	}
	return err
}

// postValidate serves POST /v1/validate/PREFIX. It validates the values in the body, and stores nothing.
func (s *Server) postValidate(x *Exchange) error {
	prefix := x.PathArg()
	body, err := x.ReadBody(maxValidateBody, "Request is too large", "send fewer values at a time")
	if err = cmp.Or(err, CheckKey(prefix)); err != nil {
		return err
	}
	var values []command.KV
	if err := DecodeStrictly(body, &values); err != nil {
		return BadRequest("Failed to parse body: " + err.Error())
	}
	for i := range values {
		key := strings.TrimLeft(prefix+values[i].Key, "/")
		if err = CheckKey(key); err == nil && x.guard != nil {
			err = x.guard.Need(acl.Read, acl.Key, x.Root()+key)
		}
		if err != nil {
			return err
		}
		values[i].Key = key
	}
	hasSchemas, err := x.validateValues(prefix, values)
	return x.ReplyOrFail(struct{ HasSchemas bool }{hasSchemas}, err)
}

// validateValues returns the first violation among values, which it may modify, and reports whether a schema
// may apply under prefix. The keys include the prefix, but not the token's root.
func (x *Exchange) validateValues(prefix string, values []command.KV) (hasSchemas bool, _ error) {
	if x.s.IsEdge() {
		for i := range values {
			values[i].Key = x.Root() + values[i].Key
		}
		return x.s.cfg.Edge.ValidateValues(x.Context(), x.Root()+prefix, values)
	}
	schemas, err := x.readSchemas(command.ReadConsistent)
	if err != nil || !schemas.MayCover(x.Root()+prefix) {
		return false, err
	}
	for _, kv := range values {
		if err := x.validateValue(schemas, kv.Key, kv.Value); err != nil {
			return true, err
		}
	}
	return true, nil
}

// uploadMeetsSchemas reports whether a schema may apply to an upload. An edge saves the round trip for a small
// body, which is validated as a whole in any case.
func (x *Exchange) uploadMeetsSchemas(prefix string) bool {
	if x.s.IsEdge() && !x.hasSmallBody() {
		hasSchemas, err := x.validateValues(prefix, nil)
		return hasSchemas || err != nil && !errors.Is(err, command.ErrNotOnEdge)
	}
	schemas, err := x.readSchemas(command.ReadStale)
	return err != nil || schemas.MayCover(x.Root()+prefix)
}

// validateUpload validates the records of a whole upload that needs several writes, before the first of them.
func (x *Exchange) validateUpload(prefix string, records []uploaded) error {
	var values []command.KV
	size := 0
	for _, r := range records {
		if !r.ephemeral {
			values, size = append(values, r.KV), size+len(r.Key)+len(r.Value)
		}
	}
	if len(records) <= chunkPairs && size < chunkBytes {
		return nil
	}
	if _, err := x.validateValues(prefix, values); !errors.Is(err, command.ErrNotOnEdge) {
		return err
	}
	return nil // the member is too old to have schemas, or rejects the write itself
}

// validateCopy validates the targets of a copy whose sources follow after, so that a copy in several steps
// fails before it has written anything.
func (x *Exchange) validateCopy(req *command.CopyRequest, after string) error {
	hasSchemas, err := x.validateValues(req.To, nil)
	for hasSchemas && err == nil && after != "" {
		var values []command.KV
		// The plan was a consistent read.
		values, after, err = x.readValues(command.ReadStale, req.From, after, func(v command.View, rec command.Record) bool {
			if rec.Session != "" {
				if ephemeral, _ := v.IsEphemeral(rec); ephemeral { // it is not copied
					return false
				}
			}
			return x.MayRead(x.Root() + req.To + rec.Key[len(req.From):]) // a violation reveals part of the schema
		})
		if err != nil {
			return err
		}
		for i := range values {
			values[i].Key = req.To + values[i].Key[len(req.From):]
		}
		hasSchemas, err = x.validateValues(req.To, values)
	}
	if errors.Is(err, command.ErrNotOnEdge) {
		return nil // the member is too old to have schemas, or rejects the write itself
	}
	return err
}
