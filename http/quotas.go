package http

import (
	"cmp"
	"fmt"
	nethttp "net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const quotasPath = "/v1/quotas"

// getQuotas serves GET /v1/quotas.
func (s *Server) getQuotas(x *Exchange) error {
	all, err := s.cfg.Quotas()
	visible := []command.Quota{}
	for _, q := range all {
		if x.SeesQuota(q.Prefix) {
			q.Prefix, q.From = strings.TrimPrefix(q.Prefix, x.Root()), strings.TrimPrefix(q.From, x.Root())
			visible = append(visible, q)
		}
	}
	return x.ReplyOrFail(visible, err)
}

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
	if x.overQuota = p.Code == command.ErrQuotaExceeded.Code; x.overQuota {
		x.s.metrics.overQuota.Add(1)
	}
	if x.account != nil && (x.overQuota || p.Status == nethttp.StatusTooManyRequests || p.reason == command.ReasonOverShare) {
		x.account.Reject()
	}
}

// putQuota serves PUT /v1/quotas/PREFIX.
func (s *Server) putQuota(x *Exchange) error {
	var limits command.QuotaLimits
	if err := x.DecodeSetting("Quota", DecodeStrictly, &limits); err != nil {
		return err
	}
	if limits == (command.QuotaLimits{}) {
		return BadRequest("Invalid quota: it has no limit").Advise("set MaxKeys, MaxBytes or MaxBytesPerHour")
	}
	tooMany := BadRequest(fmt.Sprintf("Invalid quota: the cluster has %d quotas, which is the limit", command.MaxQuotas)).Advise("delete a quota first")
	described := fmt.Sprintf("%d keys, %d bytes", limits.MaxKeys, limits.MaxBytes)
	if limits.MaxBytesPerHour > 0 {
		described += fmt.Sprintf(", %d bytes per hour", limits.MaxBytesPerHour)
	}
	return x.changeQuota(limits, described, tooMany)
}

// deleteQuota serves DELETE /v1/quotas/PREFIX.
func (s *Server) deleteQuota(x *Exchange) error {
	missing := Reworded(command.ErrKeyNotFound, "No quota has that prefix").Advise("list the quotas with holdfast quota list")
	return x.changeQuota(command.QuotaLimits{}, "removed", missing)
}

// changeQuota proposes the limits for the request's prefix. It returns impossible if the state machine
// cannot make the change.
func (x *Exchange) changeQuota(limits command.QuotaLimits, described string, impossible error) error {
	prefix := x.PathArg()
	if strings.HasPrefix(prefix, "/") {
		return BadRequest("Invalid quota: the prefix begins with a slash").Advise("remove the leading slash")
	}
	if err := CheckKey(prefix); err != nil {
		return err
	}
	c := &command.QuotaSet{Prefix: prefix, Limits: limits}
	// A quota that an earlier version has stored can be removed, whatever its prefix is.
	if limits != (command.QuotaLimits{}) {
		_, err := command.CheckPlaceholders(prefix)
		if c.PerSite = command.HasSitePlaceholder(prefix); c.PerSite && err == nil {
			err = command.ValidatePerSiteQuota(prefix)
		}
		if err != nil {
			return BadRequest("Invalid quota: " + err.Error()).Advise("a quota for each site has a prefix such as shops/{site}/")
		}
	}
	setting := command.SettingsOfQuotas + prefix
	revision, err := x.CheckSettingCAS(setting)
	if err != nil {
		return err
	}
	if x.Query.Has(ParamCAS) {
		c.CAS = &revision
	}
	x.object = &auditObject{ID: prefix, Name: described}
	if x.Auditing() {
		x.NoteChange("quota", x.quotaForAudit(prefix), limitsForAudit(limits))
	}
	switch res, err := x.Propose(c); {
	case err != nil:
		return err
	case !res.OK:
		_, err := x.CheckSettingCAS(setting)
		return cmp.Or(err, impossible)
	}
	x.LogAction("changed a quota", "prefix", prefix, "now", described)
	return x.ReplyValue(true)
}

// quotaForAudit returns the current limits of a prefix as they appear in the audit log.
func (x *Exchange) quotaForAudit(prefix string) any {
	// The read waits until this node has applied all earlier changes.
	_, readErr := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	all, err := x.s.cfg.Quotas()
	if readErr != nil || err != nil {
		return "<unknown>"
	}
	for _, q := range all {
		if q.Prefix == prefix && q.From == "" {
			return q.QuotaLimits
		}
	}
	return nil
}

// limitsForAudit returns limits, or nil if they remove the quota.
func limitsForAudit(limits command.QuotaLimits) any {
	if limits == (command.QuotaLimits{}) {
		return nil
	}
	return limits
}

// maxExportedAllowances limits the series of per-site quotas, because any client can create more
// allowances by writing keys.
const maxExportedAllowances = 2000

// exportedQuotas returns the quotas that have metrics: all that were set, and the fullest allowances.
func exportedQuotas(all []command.Quota) []command.Quota {
	var set, allowances []command.Quota
	for _, q := range all {
		if q.From == "" {
			set = append(set, q)
		} else {
			allowances = append(allowances, q)
		}
	}
	slices.SortStableFunc(allowances, func(a, b command.Quota) int { return cmp.Compare(b.Used(), a.Used()) })
	return append(set, allowances[:min(len(allowances), maxExportedAllowances)]...)
}

// perQuota returns a gauge that every member exports for each quota.
func perQuota(name, help string, value func(*command.Quota) float64) nodeMetric {
	return nodeMetric{name, help, []string{"prefix"}, prometheus.GaugeValue, func(s *scrape, put func(float64, ...string)) {
		for i := range s.quotas {
			put(value(&s.quotas[i]), s.quotas[i].Prefix)
		}
	}}
}

var quotaMetrics = []nodeMetric{
	perQuota("quota_keys", "Number of keys under the prefix of a quota.", func(q *command.Quota) float64 { return float64(q.Keys) }),
	perQuota("quota_bytes", "Total size of the keys and values under the prefix of a quota.", func(q *command.Quota) float64 { return float64(q.Bytes) }),
	perQuota("quota_max_keys", "The quota's limit on keys, or 0 if it has none.", func(q *command.Quota) float64 { return float64(q.MaxKeys) }),
	perQuota("quota_max_bytes", "The quota's limit on bytes, or 0 if it has none.", func(q *command.Quota) float64 { return float64(q.MaxBytes) }),
	perQuota("quota_used_ratio", "Fraction of the quota that is in use, by the limit that is closer.", (*command.Quota).Used),
}
