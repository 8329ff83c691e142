package schemas

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// maxRulesBody leaves room for spaces and escapes in the largest JSON Schema.
const maxRulesBody = 1 << 20

// maxTotalBytes limits the size of all schemas together, which every member keeps in memory.
const maxTotalBytes = command.MaxSchemas * http.MaxSettingBody

// Upstream validates values for an edge, which has no schemas.
type Upstream interface {
	// ValidateValues has a member validate values, and reports whether a schema may apply under prefix.
	ValidateValues(ctx context.Context, prefix string, values []command.KV) (hasSchemas bool, err error)
}

type api struct {
	server   *http.Server
	upstream Upstream
	compiled valueschema.Cache
}

// AddRoutes serves the routes of schemas, and validates uploads and copies. Only an edge needs an upstream.
// It returns the compiled schemas, so that other features can share them and their limit on concurrent validations.
func AddRoutes(s *http.Server, upstream Upstream) *valueschema.Cache {
	a := &api{server: s, upstream: upstream}
	s.SetValidator(a)
	s.Handle("GET", http.SchemasPath, a.getSchemas, http.RuleData, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("GET", "/v1/schemas-for/*prefix", a.getSchemasFor, http.RuleData, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("PUT", "/v1/schemas/*prefix", a.putSchema, http.RuleOperatorWrite, http.Options{
		Params: http.ParamSet(http.ParamCAS, http.ParamMatch), Action: http.LoggedElsewhere,
	})
	s.Handle("DELETE", "/v1/schemas/*prefix", a.deleteSchema, http.RuleOperatorWrite, http.Options{
		Params: http.ParamSet(http.ParamCAS, http.ParamMatch), Action: http.LoggedElsewhere,
	})
	s.Handle("POST", "/v1/schema-check/*prefix", a.postSchemaCheck, http.RuleData, http.Options{Params: http.ParamSet(http.ParamMatch, http.ParamAfter)})
	s.Handle("POST", "/v1/validate/*prefix", a.postValidate, http.RuleData, http.Options{Edge: true})
	return &a.compiled
}

// readSchemas returns all schemas, whatever the client may see. It finds none on an edge.
func (a *api) readSchemas(x *http.Exchange, mode command.ReadMode) (*valueschema.Set, error) {
	return command.ReadWith(x.Context(), a.server.Unguarded(), mode, func(v command.View) (*valueschema.Set, error) { return a.compiled.Read(v) })
}

// getSchemas serves GET /v1/schemas. A schema is visible to the same clients as a quota on its prefix.
func (a *api) getSchemas(x *http.Exchange) error {
	schemas, err := a.readSchemas(x, command.ReadStale) // the read barrier has passed
	if err != nil {
		return err
	}
	visible := []command.Schema{}
	for _, schema := range schemas.Schemas() {
		if x.SeesQuota(schema.Prefix) {
			schema.Prefix = strings.TrimPrefix(schema.Prefix, x.Root())
			visible = append(visible, schema)
		}
	}
	return x.ReplyValue(visible)
}

// getSchemasFor serves GET /v1/schemas-for/PREFIX. It lists the schemas that may apply under the prefix, with its site in
// place of {site}. A client that may read only part of a document learns that it has a schema, but not the rules.
func (a *api) getSchemasFor(x *http.Exchange) error {
	schemas, err := a.readSchemas(x, command.ReadStale) // the read barrier has passed
	if err = cmp.Or(err, http.CheckKey(x.PathArg())); err != nil {
		return err
	}
	visible := []command.Schema{}
	for _, schema := range schemas.Overlapping(x.Root() + x.PathArg()) {
		relative, inside := strings.CutPrefix(schema.Prefix, x.Root())
		if !inside {
			relative = ""
		}
		fixed, _, _ := strings.Cut(relative, command.SitePlaceholder)
		partial := schema.Format == valueschema.DocumentFormat && (!inside || !x.MayReadTree(fixed))
		if partial && x.MayReadTree(x.PathArg()) {
			schema.JSONSchema = nil
		} else if partial || !x.SeesQuota(schema.Prefix) {
			continue
		}
		schema.Prefix = relative
		visible = append(visible, schema)
	}
	return x.ReplyValue(visible)
}

// decodeRules reads the rules of a schema from the request's body.
func decodeRules(x *http.Exchange, rules *command.SchemaRules) error {
	body, err := x.ReadBody(maxRulesBody, "Schema is too large", "shorten it")
	if err != nil {
		return err
	}
	if err := http.DecodeStrictly(body, rules); err != nil {
		return http.BadRequest("Schema decoding failed: " + err.Error())
	}
	return nil
}

// namedSchema returns the schema that the request names, without rules.
func namedSchema(x *http.Exchange) (command.Schema, error) {
	schema := command.Schema{Prefix: x.PathArg(), Match: x.Query.Get(http.ParamMatch)}
	if strings.Contains(schema.Match, "/") {
		return schema, http.BadRequest("Invalid match: it has a slash").Advise("use a glob for the last segment of a key, such as *.json")
	}
	return schema, http.CheckKey(schema.SettingName())
}

// compileSchema returns a set that has only the given schema, or an error for the client.
func (a *api) compileSchema(schema command.Schema) (*valueschema.Set, error) {
	schemas, err := a.compiled.Compile(schema)
	if err != nil {
		return nil, http.BadRequest("Invalid schema: " + err.Error()).Advise("correct the schema; see holdfast schema set --help")
	}
	return schemas, nil
}

// putSchema serves PUT /v1/schemas/PREFIX.
func (a *api) putSchema(x *http.Exchange) error {
	schema, err := namedSchema(x)
	if err == nil {
		err = decodeRules(x, &schema.SchemaRules)
	}
	if err != nil {
		return err
	}
	if schema.JSONSchema != nil { // compile the form that is stored, which escapes can make larger
		schema.JSONSchema = bytesutil.MustJSON(schema.JSONSchema)
	}
	if _, err := a.compileSchema(schema); err != nil {
		return err
	}
	return a.changeSchema(x, schema, command.SettingChange{Value: bytesutil.MustJSON(schema.SchemaRules)})
}

// deleteSchema serves DELETE /v1/schemas/PREFIX.
func (a *api) deleteSchema(x *http.Exchange) error {
	schema, err := namedSchema(x)
	if err != nil {
		return err
	}
	return a.changeSchema(x, schema, command.SettingChange{Delete: true})
}

// changeSchema completes the change of a schema's setting, and proposes it.
func (a *api) changeSchema(x *http.Exchange, schema command.Schema, change command.SettingChange) error {
	schemas, err := a.readSchemas(x, command.ReadConsistent)
	if err != nil {
		return err
	}
	change.Name, change.CAS = schema.SettingName(), x.Query.Has(http.ParamCAS)
	all, total := schemas.Schemas(), len(schema.JSONSchema)
	for _, old := range all {
		if old.SettingName() == change.Name {
			change.Index = old.ModifyIndex
		} else {
			total += len(old.JSONSchema)
		}
	}
	switch err := x.CheckCAS(change.Index); {
	case err != nil:
		return err
	case change.Index == 0 && change.Delete:
		return http.Reworded(command.ErrKeyNotFound, "No schema has that prefix and glob").Advise("list the schemas with holdfast schema list")
	case len(schema.JSONSchema) > http.MaxSettingBody && total > maxTotalBytes:
		return http.BadRequest(fmt.Sprintf("Invalid schema: all schemas together are limited to %d MiB", maxTotalBytes>>20)).Advise("remove a schema first")
	case change.Index == 0 && len(all) >= command.MaxSchemas:
		return http.BadRequest(fmt.Sprintf("Invalid schema: the cluster has %d schemas, which is the limit", command.MaxSchemas)).
			Advise("remove a schema first")
	}
	x.NoteObject(schema.Prefix, schema.Match)
	switch res, err := x.Propose(&command.SettingsChange{Changes: []command.SettingChange{change}}); {
	case err != nil:
		return err
	case !res.OK:
		return http.ErrChanged()
	}
	x.LogAction("changed a schema", "prefix", schema.Prefix, "match", schema.Match, "format", schema.Format, "removed", change.Delete)
	return x.ReplyValue(true)
}
