package teams

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Quotas returns the quotas in the local state, with their usage.
type Quotas func() ([]command.Quota, error)

type api struct {
	server *http.Server
	quotas Quotas
	usage  usageSource
}

// sampleEvery is the length of the meter's intervals.
const sampleEvery = 10 * time.Second

// addAPI adds the accounts, routes and metrics to a server.
func addAPI(s *http.Server, meter *share.Meter, quotas Quotas, usage usageSource) {
	s.SetTeams(&accounts{meter: meter, quotas: quotas})
	s.Resources(meter.Register)
	s.Go(func(ctx context.Context) { retry.Every(ctx, sampleEvery, func() { meter.Sample(time.Now()) }) })

	a, change := api{s, quotas, usage}, http.Options{Params: http.ParamSet(http.ParamCAS), Action: http.LoggedElsewhere}
	s.Handle("GET", "/v1/usage", a.getUsage, http.RuleOperatorRead, http.Options{Edge: true})
	s.Handle("GET", "/v1/quotas", a.getQuotas, http.RuleData, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("PUT", "/v1/quotas/*prefix", a.putQuota, http.RuleOperatorWrite, change)
	s.Handle("DELETE", "/v1/quotas/*prefix", a.deleteQuota, http.RuleOperatorWrite, change)
	http.AddMetrics(s, a.scrape, Metrics)
}

// getUsage serves GET /v1/usage.
func (a api) getUsage(x *http.Exchange) error {
	x.EdgeHeader()
	return x.ReplyOrFail(a.usage.Usage(x.Context()))
}

// getQuotas serves GET /v1/quotas.
func (a api) getQuotas(x *http.Exchange) error {
	all, err := a.quotas()
	visible := []command.Quota{}
	for _, q := range all {
		if x.SeesQuota(q.Prefix) {
			q.Prefix, q.From = strings.TrimPrefix(q.Prefix, x.Root()), strings.TrimPrefix(q.From, x.Root())
			visible = append(visible, q)
		}
	}
	return x.ReplyOrFail(visible, err)
}

// putQuota serves PUT /v1/quotas/PREFIX.
func (a api) putQuota(x *http.Exchange) error {
	var limits command.QuotaLimits
	if err := x.DecodeSetting("Quota", http.DecodeStrictly, &limits); err != nil {
		return err
	}
	if limits == (command.QuotaLimits{}) {
		return http.BadRequest("Invalid quota: it has no limit").Advise("set MaxKeys, MaxBytes or MaxBytesPerHour")
	}
	tooMany := http.BadRequest(fmt.Sprintf("Invalid quota: the cluster has %d quotas, which is the limit", command.MaxQuotas)).Advise("delete a quota first")
	described := fmt.Sprintf("%d keys, %d bytes", limits.MaxKeys, limits.MaxBytes)
	if limits.MaxBytesPerHour > 0 {
		described += fmt.Sprintf(", %d bytes per hour", limits.MaxBytesPerHour)
	}
	return a.changeQuota(x, limits, described, tooMany)
}

// deleteQuota serves DELETE /v1/quotas/PREFIX.
func (a api) deleteQuota(x *http.Exchange) error {
	missing := http.Reworded(command.ErrKeyNotFound, "No quota has that prefix").Advise("list the quotas with holdfast quota list")
	return a.changeQuota(x, command.QuotaLimits{}, "removed", missing)
}

// changeQuota proposes the limits for the request's prefix. It returns impossible if the state machine
// cannot make the change.
func (a api) changeQuota(x *http.Exchange, limits command.QuotaLimits, described string, impossible error) error {
	prefix := x.PathArg()
	if strings.HasPrefix(prefix, "/") {
		return http.BadRequest("Invalid quota: the prefix begins with a slash").Advise("remove the leading slash")
	}
	if err := http.CheckKey(prefix); err != nil {
		return err
	}

	c := &command.QuotaSet{Prefix: prefix, Limits: limits}
	// A quota that an earlier version has stored can be removed, whatever its prefix is.
	if limits != (command.QuotaLimits{}) {
		_, err := siterules.CheckPlaceholders(prefix)
		c.PerSite = siterules.HasSitePlaceholder(prefix)
		if c.PerSite && err == nil {
			err = command.ValidatePerSiteQuota(prefix)
		}
		if err != nil {
			return http.BadRequest("Invalid quota: " + err.Error()).Advise("a quota for each site has a prefix such as shops/{site}/")
		}
	}

	setting := command.SettingsOfQuotas + prefix
	revision, err := x.CheckSettingCAS(setting)
	if err != nil {
		return err
	}
	if x.Query.Has(http.ParamCAS) {
		c.CAS = &revision
	}

	x.NoteObject(prefix, described)
	if x.Auditing() {
		x.NoteChange("quota", a.quotaForAudit(x, prefix), limitsForAudit(limits))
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
func (a api) quotaForAudit(x *http.Exchange, prefix string) any {
	// The read waits until this node has applied all earlier changes.
	_, readErr := a.server.Unguarded().Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	all, err := a.quotas()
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
