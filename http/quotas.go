package http

import (
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const quotasPath = "/v1/quotas"

// SeesQuota reports whether the client may know the limits and the usage of a quota. An operator sees
// all quotas, and any other client those whose keys it may all read.
func (x *Exchange) SeesQuota(prefix string) bool {
	prefix, inside := strings.CutPrefix(prefix, x.Root())
	return inside && (x.MayReadTree(prefix) || x.guard.Need(acl.Read, acl.Operator, "") == nil)
}

// visibleQuotaError removes the limit and the usage from the error of a quota that the client may not
// see. It returns other errors unchanged.
func (x *Exchange) visibleQuotaError(err error) error {
	if prefix, ok := command.ExceededQuota(err); ok && !x.SeesQuota(prefix) {
		return command.ErrQuotaExceeded.With("%q has no room for the write", prefix)
	}
	return err
}

// countQuotaRejection counts the request as rejected by a quota or another limit, if p says so.
func (x *Exchange) countQuotaRejection(p *Problem) {
	x.overQuota = p.Code == command.ErrQuotaExceeded.Code
	if x.overQuota {
		x.s.metrics.overQuota.Add(1)
	}
	if x.account != nil && (x.overQuota || p.Status == nethttp.StatusTooManyRequests || p.reason == command.ReasonOverShare) {
		x.account.Reject()
	}
}
