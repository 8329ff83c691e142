package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const edgesPath = "/v1/edges"

// EdgeFilter selects edges. The zero value selects all of them.
type EdgeFilter struct {
	// Site is the name of a site, a pattern in which * matches any text, or a label such as
	// region=north. See [command.ValidateSiteSelector].
	Site string
	// Behind, if not zero, selects only the edges that have not confirmed that revision.
	Behind uint64
}

// Edges returns the status of the selected edges. Any server can handle the request.
func (c *Client) Edges(ctx context.Context, f EdgeFilter) (command.Edges, Meta, error) {
	r := getRequest(edgesPath)
	r.query.SetNonEmpty("site", f.Site)
	r.query.SetNonZero("behind", f.Behind)
	r.largeResponse = true
	return call[command.Edges](ctx, c, r)
}

// EdgeStatus asks the edge with the given name for its own status. Any voter or learner can handle
// the request, which travels on the link that the edge has opened. The error is
// [ErrUnknownEdge] if there is no such edge, [ErrEdgeUnreachable] if it is not connected or
// does not respond.
func (c *Client) EdgeStatus(ctx context.Context, name string) (command.EdgeStatus, Meta, error) {
	return inspectEdge[command.EdgeStatus](ctx, c, name, "status", func(*request) {})
}

// EdgeReach makes the edge with the given name test its connections to the learners. The errors are those of [Client.EdgeStatus].
func (c *Client) EdgeReach(ctx context.Context, name string) (command.EdgeReach, Meta, error) {
	return inspectEdge[command.EdgeReach](ctx, c, name, "reach", func(*request) {})
}

// EdgeLog returns the last lines of the log of the edge with the given name, at most 100 if lines is 0.
// An edge keeps up to [command.MaxEdgeLogLines]. The errors are those of [Client.EdgeStatus].
//
// The lines come from a remote host, so escape their control characters before you print them.
func (c *Client) EdgeLog(ctx context.Context, name string, lines int) (command.EdgeLog, Meta, error) {
	if lines < 0 {
		return command.EdgeLog{}, Meta{}, errors.New("the number of lines is negative")
	}
	return inspectEdge[command.EdgeLog](ctx, c, name, "log", func(r *request) { r.query.SetNonZero("limit", uint64(lines)) })
}

// EdgeSetAside lists, reads, resolves or deletes the files in which an edge or a member has saved changes that the cluster
// lost. Only an edge's files can be deleted. It returns [ErrKeyNotFound] if the requested file does not exist, and the errors of [Client.EdgeStatus].
//
// The names of the files come from a remote host, so check them before you use them in a path.
func (c *Client) EdgeSetAside(ctx context.Context, name string, req command.SetAsideRequest) (command.SetAsideFiles, Meta, error) {
	if strings.Contains(req.File, "/") || (req.File == "" && (req.Delete || req.Settle)) {
		return command.SetAsideFiles{}, Meta{}, command.ErrKeyNotFound.With("%q is not the name of a file", req.File)
	}
	return inspectEdge[command.SetAsideFiles](ctx, c, name, "set-aside", func(r *request) {
		if req.Delete {
			r.method, r.path, r.write = http.MethodPut, r.path+"/"+req.File+"/delete", true
		} else if req.Settle {
			r.method, r.path, r.write = http.MethodPut, r.path+"/"+req.File+"/settle", true
		} else if req.File != "" {
			r.path += "/" + req.File
			r.query.SetNonZero("from", req.Offset)
		}
	})
}

// edgeWait is how long a server may wait for an edge's response.
const edgeWait = 30 * time.Second

func inspectEdge[T any](ctx context.Context, c *Client, name, part string, adjust func(*request)) (result T, meta Meta, err error) {
	if name == "" || strings.Contains(name, "/") {
		return result, meta, command.ErrUnknownEdge.With("%q", name)
	}
	r := getRequest(edgesPath + "/" + name + "/" + part)
	adjust(&r)
	r.wait = edgeWait
	return call[T](ctx, c, r)
}

// RemoveEdge permanently removes the edge with the given name. It can connect again only with an
// empty data directory.
func (c *Client) RemoveEdge(ctx context.Context, name string) error {
	_, err := c.delete(ctx, edgesPath+"/"+name)
	return err
}

// Held lets an edge respond to a listing, count, export or watch with only the keys that it holds,
// and sets Meta.Held if it does. Without this option, an edge returns [ErrOutsideSubset] for
// a prefix that reaches beyond its subset. The option has no effect on voters and learners.
func Held() ReadOption {
	return func(o *readOptions) { o.query.Set("held", "") }
}
