package http

import (
	"errors"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// The leader validates each write. A request that needs several writes is also validated here, as a whole, so
// that it fails before the first of them.

// SchemasPath is the route that lists the schemas.
const SchemasPath = "/v1/schemas"

// Validator applies the cluster's schemas for a client. Keys and prefixes are relative to the token's root.
type Validator interface {
	// Under returns a function that validates a value with the schemas of this node, or nil if none can apply under prefix.
	Under(x *Exchange, prefix string) (func(key string, value []byte) error, error)
	// Values returns the first violation among values, which it may modify, and reports whether a schema may
	// apply under prefix. The keys include the prefix.
	Values(x *Exchange, prefix string, values []command.KV) (hasSchemas bool, err error)
	// Copy validates the targets of a copy whose sources follow after.
	Copy(x *Exchange, req *command.CopyRequest, after string) error
}

// SetValidator must be called before Serve. Without a validator, all values are valid.
func (s *Server) SetValidator(v Validator) { s.validator = v }

// ValidatorUnder returns the result of Validator.Under, or nil if there is no validator.
func (x *Exchange) ValidatorUnder(prefix string) (func(key string, value []byte) error, error) {
	if x.s.validator == nil {
		return nil, nil
	}
	return x.s.validator.Under(x, prefix)
}

// uploadMeetsSchemas reports whether a schema may apply to an upload. An edge saves the round trip for a small
// body, which is validated as a whole in any case.
func (x *Exchange) uploadMeetsSchemas(prefix string) bool {
	if x.s.validator != nil && x.s.IsEdge() && !x.hasSmallBody() {
		hasSchemas, err := x.s.validator.Values(x, prefix, nil)
		return hasSchemas || (err != nil && !errors.Is(err, command.ErrNotOnEdge))
	}
	validate, err := x.ValidatorUnder(prefix)
	return err != nil || validate != nil
}

// validateUpload validates the records of a whole upload that needs several writes, before the first of them.
func (x *Exchange) validateUpload(prefix string, records []uploaded, chunk keyplan.Size) error {
	var values []command.KV
	size := 0
	for _, r := range records {
		if !r.ephemeral {
			values, size = append(values, r.KV), size+len(r.Key)+len(r.Value)
		}
	}
	if x.s.validator == nil || (len(records) <= chunk.Keys && size < chunk.Bytes) {
		return nil
	}
	if _, err := x.s.validator.Values(x, prefix, values); !errors.Is(err, command.ErrNotOnEdge) {
		return err
	}
	return nil // the member rejects the write itself
}

// ValidateCopy validates the rest of a copy that needs several steps.
func (x *Exchange) ValidateCopy(req *command.CopyRequest, after string) error {
	if x.s.validator == nil {
		return nil
	}
	return x.s.validator.Copy(x, req, after)
}

// visibleViolation removes the token's root from the key that a schema violation names. It returns other
// errors unchanged.
func (x *Exchange) visibleViolation(err error) error {
	if err == nil || x.Root() == "" {
		return err
	}
	if e, ok := errors.AsType[*command.Error](err); ok && e.Code == command.ErrSchemaViolation.Code {
		if rest, ok := strings.CutPrefix(e.Detail, strings.TrimSuffix(strconv.Quote(x.Root()), `"`)); ok {
			return e.With(`"%s`, rest)
		}
	}
	return err
}
