package upstream

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
)

// validate serves protocol.QueryValidate. It reveals nothing about the schemas of keys that the site may not write.
func (m *memberSource) validate(ctx context.Context, site, encoded string) (hasSchemas bool, _ error) {
	req, err := protocol.FromJSON[protocol.Validation]([]byte(encoded), nil)
	if err != nil {
		return false, err
	}
	schemas, err := command.ReadWith(ctx, m.member, command.ReadConsistent, func(v command.View) (*valueschema.Set, error) { return m.schemas.Read(v) })
	if err != nil {
		return false, err
	}
	var policy *command.SitePolicy
	v, _, err := m.refresh(func(x *index, _ MemberView) error { policy = x.policyOf(site); return nil })
	if err != nil {
		return false, err
	}
	v.Close()
	mayWrite := func(prefix string) bool { return policy == nil || policy.AllowsPrefix(site, prefix) }
	refusal := command.ErrNotOnEdge.With("site %s can validate only the keys that it may write", site)
	for _, kv := range req.Values {
		if !mayWrite(kv.Key) {
			return false, refusal
		}
		if err := schemas.Validate(ctx, kv.Key, kv.Value); err != nil {
			return false, err
		}
	}
	return !mayWrite(req.Prefix) || schemas.MayCover(req.Prefix), nil
}
