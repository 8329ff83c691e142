package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

const (
	schemasPath = "/v1/schemas"
	// validateBatch is the approximate size in bytes of each request of ValidateValues.
	validateBatch = 256 << 10
	// maxValidated is the size of the largest value that any format accepts.
	maxValidated = 1 << 20
)

// Schemas returns the schemas, sorted by prefix. A token without operator:read gets only those whose
// keys it may all read.
func (c *Client) Schemas(ctx context.Context, opts ...ReadOption) ([]command.Schema, Meta, error) {
	return call[[]command.Schema](ctx, c, read(opts).request(schemasPath))
}

// SchemasFor is like [Client.Schemas] for the schemas that may apply under prefix, whose site replaces {site}. The
// schema of a document lacks its JSONSchema if the token may read only part of the document. At an edge,
// SchemasFor returns [errors.ErrUnsupported].
func (c *Client) SchemasFor(ctx context.Context, prefix string, opts ...ReadOption) ([]command.Schema, Meta, error) {
	path, err := keyPath("/v1/schemas-for/", "prefix", prefix)
	if err != nil {
		return nil, Meta{}, err
	}
	schemas, meta, err := call[[]command.Schema](ctx, c, read(opts).request(path))
	if errors.Is(err, command.ErrNotOnEdge) {
		err = fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return schemas, meta, err
}

// SetSchema creates or replaces the schema with the Prefix and Match of s. From then on, a write that
// violates it fails with [ErrSchemaViolation]. Existing keys stay; [Client.CheckSchema] finds the
// invalid ones. [WithModifyIndex] makes the change conditional.
func (c *Client) SetSchema(ctx context.Context, s command.Schema) (Meta, error) {
	r, err := schemaRequest(http.MethodPut, schemasPath, s)
	if err != nil {
		return Meta{}, err
	}
	return withoutValue(callJSON[bool](ctx, c, withModifyIndex(ctx, r), s.SchemaRules))
}

// DeleteSchema removes the schema that has exactly the given prefix and glob. It returns
// [ErrKeyNotFound] if there is none. [WithModifyIndex] makes the change conditional.
func (c *Client) DeleteSchema(ctx context.Context, prefix, match string) (Meta, error) {
	r, err := schemaRequest(http.MethodDelete, schemasPath, command.Schema{Prefix: prefix, Match: match})
	if err != nil {
		return Meta{}, err
	}
	return c.doMeta(ctx, withModifyIndex(ctx, r), new(bool))
}

// CheckSchema validates one page of the keys under s.Prefix against s, which need not be stored. If s has only a
// prefix, the stored schemas apply instead. after is empty, or the After of the previous page.
func (c *Client) CheckSchema(ctx context.Context, s command.Schema, after string) (command.SchemaCheck, Meta, error) {
	r, err := schemaRequest(http.MethodPost, "/v1/schema-check", s)
	if err != nil {
		return command.SchemaCheck{}, Meta{}, err
	}
	r.query.SetNonEmpty("after", after)
	return callJSON[command.SchemaCheck](ctx, c, r, s.SchemaRules)
}

// ValidateValues returns [ErrSchemaViolation] if a schema would reject one of the values, whose keys
// are relative to prefix. It stores nothing, and does not read the values if no schema can apply. At an
// edge whose site may not write a key, it returns [errors.ErrUnsupported].
func (c *Client) ValidateValues(ctx context.Context, prefix string, values iter.Seq2[string, []byte]) error {
	r, err := schemaRequest(http.MethodPost, "/v1/validate", command.Schema{Prefix: prefix})
	if err != nil {
		return err
	}
	batch, size := []command.KV{}, 0
	send := func() (hasSchemas bool, err error) {
		// The field is a pointer, because a response with only zero values would seem not to be from Holdfast.
		reply, _, err := callJSON[struct{ HasSchemas *bool }](ctx, c, r, batch)
		if errors.Is(err, command.ErrNotOnEdge) {
			err = fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
		}
		batch, size = batch[:0], 0
		return reply.HasSchemas != nil && *reply.HasSchemas, err
	}
	if hasSchemas, err := send(); err != nil || !hasSchemas {
		return err
	}
	for key, value := range values {
		// The rest of a larger value cannot change the result.
		value = value[:min(len(value), maxValidated+1)]
		batch = append(batch, command.KV{Key: key, Value: value})
		if size += len(`{"Key":"","Value":"","Flags":0},`) + len(key) + len(value); size < validateBatch {
			continue
		}
		if _, err := send(); err != nil {
			return err
		}
	}
	_, err = send()
	return err
}

func schemaRequest(method, route string, s command.Schema) (r request, err error) {
	r = request{method: method, write: method != http.MethodPost}
	r.query.SetNonEmpty("match", s.Match)
	r.path, err = keyPath(route+"/", "prefix", s.Prefix)
	return r, err
}
