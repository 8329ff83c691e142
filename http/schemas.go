package http

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const schemasPath = "/v1/schemas"

// readSchemas returns all schemas, whatever the client may see. It finds none on an edge.
func (x *Exchange) readSchemas(mode command.ReadMode) (schemas *valueschema.Set, err error) {
	_, err = x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: mode}, func(v command.View) (err error) {
		schemas, err = x.s.schemas.Read(v)
		return err
	})
	return schemas, err
}

// getSchemas serves GET /v1/schemas. A schema is visible to the same clients as a quota on its prefix.
func (s *Server) getSchemas(x *Exchange) error {
	schemas, err := x.readSchemas(command.ReadStale) // the read barrier has passed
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

// namedSchema returns the schema that the request names, without rules.
func (x *Exchange) namedSchema() (command.Schema, error) {
	schema := command.Schema{Prefix: x.PathArg(), Match: x.Query.Get(ParamMatch)}
	if strings.Contains(schema.Match, "/") {
		return schema, BadRequest("Invalid match: it has a slash").Advise("use a glob for the last segment of a key, such as *.json")
	}
	return schema, CheckKey(schema.SettingName())
}

// compileSchema returns a set that has only the given schema, or an error for the client.
func (s *Server) compileSchema(schema command.Schema) (*valueschema.Set, error) {
	schemas, err := s.schemas.Compile(schema)
	if err != nil {
		return nil, BadRequest("Invalid schema: " + err.Error()).Advise("correct the schema; see holdfast schema set --help")
	}
	return schemas, nil
}

// putSchema serves PUT /v1/schemas/PREFIX.
func (s *Server) putSchema(x *Exchange) error {
	schema, err := x.namedSchema()
	if err == nil {
		err = x.DecodeSetting("Schema", DecodeStrictly, &schema.SchemaRules)
	}
	if err == nil {
		_, err = s.compileSchema(schema)
	}
	if err != nil {
		return err
	}
	return x.changeSchema(schema, command.SettingChange{Value: bytesutil.MustJSON(schema.SchemaRules)})
}

// deleteSchema serves DELETE /v1/schemas/PREFIX.
func (s *Server) deleteSchema(x *Exchange) error {
	schema, err := x.namedSchema()
	if err != nil {
		return err
	}
	return x.changeSchema(schema, command.SettingChange{Delete: true})
}

// changeSchema completes the change of a schema's setting, and proposes it.
func (x *Exchange) changeSchema(schema command.Schema, change command.SettingChange) error {
	schemas, err := x.readSchemas(command.ReadConsistent)
	if err != nil {
		return err
	}
	change.Name, change.CAS = schema.SettingName(), x.Query.Has(ParamCAS)
	all := schemas.Schemas()
	for _, old := range all {
		if old.SettingName() == change.Name {
			change.Index = old.ModifyIndex
		}
	}
	switch err := x.CheckCAS(change.Index); {
	case err != nil:
		return err
	case change.Index == 0 && change.Delete:
		return Reworded(command.ErrKeyNotFound, "No schema has that prefix and glob").Advise("list the schemas with holdfast schema list")
	case change.Index == 0 && len(all) >= command.MaxSchemas:
		return BadRequest(fmt.Sprintf("Invalid schema: the cluster has %d schemas, which is the limit", command.MaxSchemas)).Advise("remove a schema first")
	}
	x.object = &auditObject{ID: schema.Prefix, Name: schema.Match}
	switch res, err := x.Propose(&command.SettingsChange{Changes: []command.SettingChange{change}}); {
	case err != nil:
		return err
	case !res.OK:
		return errChanged()
	}
	x.LogAction("changed a schema", "prefix", schema.Prefix, "match", schema.Match, "format", schema.Format, "removed", change.Delete)
	return x.ReplyValue(true)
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
