package edge

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// ValidateValues has a member validate values, because an edge has no schemas. It also reports whether a
// schema may apply under prefix.
func (e *Edge) ValidateValues(ctx context.Context, prefix string, values []command.KV) (hasSchemas bool, _ error) {
	return protocol.FromJSON[bool](e.ask(ctx, protocol.Query{
		Kind: protocol.QueryValidate,
		Arg:  string(bytesutil.MustJSON(protocol.Validation{Prefix: prefix, Values: values})),
	}))
}
