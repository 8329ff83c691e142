package schemas

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// maxValidateBody limits the body of POST /v1/validate.
const maxValidateBody = 4 << 20

// postValidate serves POST /v1/validate/PREFIX. It validates the values in the body, and stores nothing.
func (a *api) postValidate(x *http.Exchange) error {
	prefix := x.PathArg()
	body, err := x.ReadBody(maxValidateBody, "Request is too large", "send fewer values at a time")
	if err = cmp.Or(err, http.CheckKey(prefix)); err != nil {
		return err
	}
	var values []command.KV
	if err := http.DecodeStrictly(body, &values); err != nil {
		return http.BadRequest("Failed to parse body: " + err.Error())
	}
	for i := range values {
		key := strings.TrimLeft(prefix+values[i].Key, "/")
		if err = http.CheckKey(key); err == nil {
			err = x.Need(acl.Read, acl.Key, x.Root()+key)
		}
		if err != nil {
			return err
		}
		values[i].Key = key
	}
	hasSchemas, err := a.Values(x, prefix, values)
	return x.ReplyOrFail(struct{ HasSchemas bool }{hasSchemas}, err)
}

// Under implements http.Validator.
func (a *api) Under(x *http.Exchange, prefix string) (func(key string, value []byte) error, error) {
	schemas, err := a.readSchemas(x, command.ReadStale)
	if err != nil || !schemas.MayCover(x.Root()+prefix) {
		return nil, err
	}
	return func(key string, value []byte) error { return validateValue(x, schemas, key, value) }, nil
}

// Values implements http.Validator.
func (a *api) Values(x *http.Exchange, prefix string, values []command.KV) (hasSchemas bool, _ error) {
	if a.server.IsEdge() {
		for i := range values {
			values[i].Key = x.Root() + values[i].Key
		}
		return a.upstream.ValidateValues(x.Context(), x.Root()+prefix, values)
	}
	schemas, err := a.readSchemas(x, command.ReadConsistent)
	if err != nil || !schemas.MayCover(x.Root()+prefix) {
		return false, err
	}
	for _, kv := range values {
		if err := validateValue(x, schemas, kv.Key, kv.Value); err != nil {
			return true, err
		}
	}
	return true, nil
}

// Copy implements http.Validator.
func (a *api) Copy(x *http.Exchange, req *command.CopyRequest, after string) error {
	hasSchemas, err := a.Values(x, req.To, nil)
	for hasSchemas && err == nil && after != "" {
		var values []command.KV
		// The plan was a consistent read.
		values, after, err = readValues(x, command.ReadStale, req.From, after, func(v command.View, rec command.Record) bool {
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
		hasSchemas, err = a.Values(x, req.To, values)
	}
	if errors.Is(err, command.ErrNotOnEdge) {
		return nil // the member rejects the write itself
	}
	return err
}

// validateValue validates a value at the client's expense. The key is relative to the token's root.
func validateValue(x *http.Exchange, schemas *valueschema.Set, key string, value []byte) error {
	return renamed(schemas.Validate(chargedTo(x), x.Root()+key, value), key)
}

// chargedTo returns the context for validations at the client's expense.
func chargedTo(x *http.Exchange) context.Context {
	who := x.Identity()
	if who == nil {
		return x.Context()
	}
	var author command.Author
	who.Sign(&author)
	return provenance.WithAuthor(x.Context(), &author)
}

// renamed returns err, which names key if it is a violation.
func renamed(err error, key string) error {
	if v, ok := err.(*command.Violation); ok {
		v.Key = key
	}
	return err
}
