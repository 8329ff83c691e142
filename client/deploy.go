package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

// DeployRequest describes the change that [Client.Deploy] makes.
type DeployRequest = command.DeployRequest

// DeployKey is a key that a [DeployRequest] sets or deletes.
type DeployKey = command.DeployKey

// ErrPrefixChanged means that a deploy has written nothing, because another client has changed a key under its prefix.
var ErrPrefixChanged = errors.New("the prefix has changed")

// Deploy sets and deletes up to [command.MaxDeployKeys] keys and [command.MaxDeployBytes] bytes under prefix, which
// must be empty or end with a slash. All changes have one revision, Meta.Index, so no reader sees only some of them.
//
// With the option [CAS] and the Meta.Index of a listing of the prefix, Deploy returns [ErrPrefixChanged] if a key
// under the prefix has been written or deleted since. It also accepts [Once], [IdempotencyKey], [Await] and
// [Journaled]. The cluster refuses effects that the context does not accept; see [AllowEffects].
func (c *Client) Deploy(ctx context.Context, prefix string, d DeployRequest, opts ...WriteOption) (meta Meta, err error) {
	r := write(opts).request(http.MethodPut, nil)
	if r.path, err = keyPath("/v1/deploy/", "prefix", prefix); err != nil {
		return meta, err
	}
	if err := d.CheckSize(prefix); err != nil && !d.Prune { // Only the node knows which keys a prune changes.
		return meta, err
	}
	for _, k := range d.Keys { // JSON would replace the bytes that are not UTF-8.
		if !utf8.ValidString(k.Key) {
			return meta, fmt.Errorf("the key %q is not valid UTF-8", k.Key)
		}
	}
	r.contentType = "application/json"
	_, meta, err = callJSON[bool](ctx, c, r, d)
	if hasCode(err, "changed") {
		err = fmt.Errorf("%w: %w", ErrPrefixChanged, err)
	}
	return meta, err
}
