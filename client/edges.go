package client

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

const edgesPath = "/v1/edges"

// EdgeFilter selects edges. The zero value selects all of them.
type EdgeFilter struct {
	// Site is the name of a site, or a pattern in which * matches any text.
	Site string
	// Behind, if not zero, selects only the edges that have not confirmed that revision.
	Behind uint64
}

// Edges returns the status of the selected edges. Any server can handle the request. A server that
// is too old to support edges is reported as having none.
func (c *Client) Edges(ctx context.Context, f EdgeFilter) (command.Edges, Meta, error) {
	r := getRequest(edgesPath)
	r.query.SetNonEmpty("site", f.Site)
	r.query.SetNonZero("behind", f.Behind)
	r.largeResponse = true
	all, meta, err := call[command.Edges](ctx, c, r)
	if hasCode(err, "unknown_path") {
		return command.Edges{Edges: []command.Edge{}}, meta, nil
	}
	return all, meta, err
}

// RemoveEdge permanently removes the edge with the given name. It can connect again only with an
// empty data directory.
func (c *Client) RemoveEdge(ctx context.Context, name string) error {
	_, err := c.delete(ctx, edgesPath+"/"+name)
	return err
}

// Held lets an edge respond to a listing, count, export or watch with only the keys that it holds,
// and sets Meta.Held if it does. Without this option, an edge returns [command.ErrOutsideSubset] for
// a prefix that reaches beyond its subset. The option has no effect on voters and learners.
func Held() ReadOption {
	return func(o *readOptions) { o.query.Set("held", "") }
}
