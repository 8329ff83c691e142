package edge

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/effect"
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

// ReviewRenaming has a member find the effects of a copy or a move, because an edge lacks the rules for other sites and tokens.
func (e *Edge) ReviewRenaming(ctx context.Context, q effect.Question) ([]effect.Verdict, error) {
	return protocol.FromJSON[[]effect.Verdict](e.ask(ctx, protocol.Query{Kind: protocol.QueryRenaming, Arg: string(bytesutil.MustJSON(q))}))
}
