package http

import (
	"bytes"
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/valueschema"
)

const (
	// A page of a check ends once it has reached one of these limits.
	checkPageKeys, checkPageBytes, checkPageTime = 1000, 1 << 20, 2 * time.Second
	// maxValidateBody limits the body of POST /v1/validate.
	maxValidateBody = 4 << 20
)

// postSchemaCheck serves POST /v1/schema-check/PREFIX. It validates one page of stored keys, against the rules in
// the body or, if it has none, against the stored schemas.
func (s *Server) postSchemaCheck(x *exchange) error {
	schema, err := x.namedSchema()
	if err == nil {
		err = x.decodeSetting("Schema", decodeStrictly, &schema.SchemaRules)
	}
	if err != nil {
		return err
	}
	schemas, err := x.schemasToCheck(schema)
	if err != nil {
		return err
	}
	prefix, _, perSite := strings.Cut(schema.Prefix, command.SitePlaceholder)
	page, err := x.checkPage(schemas, prefix, x.q.get(paramAfter), func(key string) (string, bool) {
		if !perSite {
			return key, true
		}
		_, _, ok := command.AllowanceOf(schema.Prefix, key)
		return key, ok
	})
	page.Partial = !x.mayReadTree(prefix)
	return x.replyOrFail(page, err)
}

// schemasToCheck compiles the schema of a request, or returns the stored ones if it has no rules.
func (x *exchange) schemasToCheck(schema command.Schema) (*valueschema.Set, error) {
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

// checkPage validates the next readable keys under prefix. rename returns the key under which a value is to be
// validated, or false to skip it. Values are copied first, because validation may take too long to hold a view.
func (x *exchange) checkPage(schemas *valueschema.Set, prefix, after string, rename func(string) (string, bool)) (command.SchemaCheck, error) {
	page := command.SchemaCheck{Violations: []command.Violation{}}
	records, _, err := readFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (records []command.KV, err error) {
		size := 0
		page.After = ""
		err = v.Scan(prefix, after, func(rec command.Record) bool {
			if len(records) == checkPageKeys || size >= checkPageBytes {
				page.After = records[len(records)-1].Key
				return false
			}
			size += len(rec.Key) + len(rec.Value)
			records = append(records, command.KV{Key: strings.Clone(rec.Key), Value: bytes.Clone(rec.Value)})
			return true
		})
		return records, err
	})
	if err != nil {
		return page, err
	}
	began := time.Now()
	for _, rec := range records {
		key, ok := rename(rec.Key)
		if !ok || !schemas.Covers(x.root()+key) {
			continue
		}
		err := x.validateValue(schemas, key, rec.Value)
		if v, ok := err.(*command.Violation); ok {
			page.Violations = append(page.Violations, *v)
		} else if err != nil {
			return page, err
		}
		if page.Checked++; time.Since(began) > checkPageTime {
			page.After = rec.Key
			break
		}
	}
	return page, nil
}

// validateValue validates a value at the client's expense. The key is relative to the token's root.
func (x *exchange) validateValue(schemas *valueschema.Set, key string, value []byte) error {
	ctx := x.r.Context()
	if x.guard != nil {
		var author command.Author
		x.identity().Sign(&author)
		ctx = command.WithAuthor(ctx, &author)
	}
	defer x.oweTime(time.Now())
	err := schemas.Validate(ctx, x.root()+key, value)
	if v, ok := err.(*command.Violation); ok {
		v.Key = key
	}
	return err
}

// postValidate serves POST /v1/validate/PREFIX. It validates the values in the body, and stores nothing.
func (s *Server) postValidate(x *exchange) error {
	prefix := x.pathArg()
	body, err := x.readBody(maxValidateBody, "Request is too large", "send fewer values at a time")
	if err = cmp.Or(err, checkKey(prefix)); err != nil {
		return err
	}
	var values []command.KV
	if err := decodeStrictly(body, &values); err != nil {
		return badRequest("Failed to parse body: " + err.Error())
	}
	for i := range values {
		key := strings.TrimLeft(prefix+values[i].Key, "/")
		if err = checkKey(key); err == nil && x.guard != nil {
			err = x.guard.Need(acl.Read, acl.Key, x.root()+key)
		}
		if err != nil {
			return err
		}
		values[i].Key = key
	}
	hasSchemas, err := x.validateValues(prefix, values)
	return x.replyOrFail(struct{ HasSchemas bool }{hasSchemas}, err)
}

// validateValues returns the first violation among values, which it may modify, and reports whether a schema
// may apply under prefix. The keys include the prefix, but not the token's root.
func (x *exchange) validateValues(prefix string, values []command.KV) (hasSchemas bool, _ error) {
	if x.s.isEdge() {
		for i := range values {
			values[i].Key = x.root() + values[i].Key
		}
		return x.s.cfg.Edge.ValidateValues(x.r.Context(), x.root()+prefix, values)
	}
	schemas, err := x.readSchemas(command.ReadConsistent)
	if err != nil || !schemas.MayCover(x.root()+prefix) {
		return false, err
	}
	for _, kv := range values {
		if err := x.validateValue(schemas, kv.Key, kv.Value); err != nil {
			return true, err
		}
	}
	return true, nil
}

// validateUpload validates the records of a whole upload that needs several writes, before the first of them.
func (x *exchange) validateUpload(prefix string, records []uploaded) error {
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
func (x *exchange) validateCopy(req *command.CopyRequest, after string) error {
	schemas, err := x.readSchemas(command.ReadStale) // the plan was a consistent read
	if err != nil || !schemas.MayCover(x.root()+req.To) {
		return err
	}
	for after != "" {
		page, err := x.checkPage(schemas, req.From, after, func(key string) (string, bool) {
			target := req.To + key[len(req.From):]
			return target, x.guard == nil || x.guard.MayRead(x.root()+target) // a violation reveals part of the schema
		})
		if err != nil {
			return err
		}
		if after = page.After; len(page.Violations) > 0 {
			return &page.Violations[0]
		}
	}
	return nil
}
