package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
)

const lostSecurityPath = "/v1/operator/lost-security"

// LostSecurity lists the tokens, policies and lockouts of which a promotion or a disk revert may have lost a change.
func (c *Client) LostSecurity(ctx context.Context, opts ...ReadOption) (command.LostSecurity, Meta, error) {
	return call[command.LostSecurity](ctx, c, read(opts).request(lostSecurityPath))
}

// AcknowledgeLostSecurity empties the list that has the given Index. It fails if the list has grown since.
func (c *Client) AcknowledgeLostSecurity(ctx context.Context, index uint64) (Meta, error) {
	r := request{method: http.MethodDelete, path: lostSecurityPath, query: param("cas", strconv.FormatUint(index, 10)), write: true}
	return withoutValue(call[bool](ctx, c, r))
}
