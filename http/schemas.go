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
func (x *exchange) readSchemas(mode command.ReadMode) (schemas *valueschema.Set, err error) {
	_, err = x.s.unguarded.Read(x.r.Context(), command.ReadOptions{Mode: mode}, func(v command.View) (err error) {
		schemas, err = x.s.schemas.Read(v)
		return err
	})
	return schemas, err
}

// getSchemas serves GET /v1/schemas. A schema is visible to the same clients as a quota on its prefix.
func (s *Server) getSchemas(x *exchange) error {
	schemas, err := x.readSchemas(command.ReadStale) // the read barrier has passed
	if err != nil {
		return err
	}
	visible := []command.Schema{}
	for _, schema := range schemas.Schemas() {
		if x.seesQuota(schema.Prefix) {
			schema.Prefix = strings.TrimPrefix(schema.Prefix, x.root())
			visible = append(visible, schema)
		}
	}
	return x.replyValue(visible)
}

// namedSchema returns the schema that the request names, without rules.
func (x *exchange) namedSchema() (command.Schema, error) {
	schema := command.Schema{Prefix: x.pathArg(), Match: x.q.get(paramMatch)}
	if strings.Contains(schema.Match, "/") {
		return schema, badRequest("Invalid match: it has a slash").advise("use a glob for the last segment of a key, such as *.json")
	}
	return schema, checkKey(schema.SettingName())
}

// compileSchema returns a set that has only the given schema, or an error for the client.
func (s *Server) compileSchema(schema command.Schema) (*valueschema.Set, error) {
	schemas, err := s.schemas.Compile(schema)
	if err != nil {
		return nil, badRequest("Invalid schema: " + err.Error()).advise("correct the schema; see holdfast schema set --help")
	}
	return schemas, nil
}

// putSchema serves PUT /v1/schemas/PREFIX.
func (s *Server) putSchema(x *exchange) error {
	schema, err := x.namedSchema()
	if err == nil {
		err = x.decodeSetting("Schema", decodeStrictly, &schema.SchemaRules)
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
func (s *Server) deleteSchema(x *exchange) error {
	schema, err := x.namedSchema()
	if err != nil {
		return err
	}
	return x.changeSchema(schema, command.SettingChange{Delete: true})
}

// changeSchema completes the change of a schema's setting, and proposes it.
func (x *exchange) changeSchema(schema command.Schema, change command.SettingChange) error {
	schemas, err := x.readSchemas(command.ReadConsistent)
	if err != nil {
		return err
	}
	change.Name, change.CAS = schema.SettingName(), x.q.has(paramCAS)
	all := schemas.Schemas()
	for _, old := range all {
		if old.SettingName() == change.Name {
			change.Index = old.ModifyIndex
		}
	}
	switch err := x.checkCAS(change.Index); {
	case err != nil:
		return err
	case change.Index == 0 && change.Delete:
		return reworded(command.ErrKeyNotFound, "No schema has that prefix and glob").advise("list the schemas with holdfast schema list")
	case change.Index == 0 && len(all) >= command.MaxSchemas:
		return badRequest(fmt.Sprintf("Invalid schema: the cluster has %d schemas, which is the limit", command.MaxSchemas)).advise("remove a schema first")
	}
	x.object = &auditObject{ID: schema.Prefix, Name: schema.Match}
	switch res, err := x.propose(&command.SettingsChange{Changes: []command.SettingChange{change}}); {
	case err != nil:
		return err
	case !res.OK:
		return errChanged()
	}
	x.logAction("changed a schema", "prefix", schema.Prefix, "match", schema.Match, "format", schema.Format, "removed", change.Delete)
	return x.replyValue(true)
}

// visibleViolation removes the token's root from the key that a schema violation names. It returns other
// errors unchanged.
func (x *exchange) visibleViolation(err error) error {
	if err == nil || x.root() == "" {
		return err
	}
	if e, ok := errors.AsType[*command.Error](err); ok && e.Code == command.ErrSchemaViolation.Code {
		if rest, ok := strings.CutPrefix(e.Detail, strings.TrimSuffix(strconv.Quote(x.root()), `"`)); ok {
			return e.With(`"%s`, rest)
		}
	}
	return err
}
