package rollouts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	nethttp "net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// The range of a report's TTL.
const (
	minReportTTL = time.Second
	maxReportTTL = 24 * time.Hour
)

// Reporter passes the reports of programs to the leader, and lists those of all sites. It checks no token.
type Reporter interface {
	// PutReport is as sitereport.Outbox.Put.
	PutReport(ctx context.Context, e sitereport.Entry, ttl time.Duration) (delivered bool, _ error)
	// ListReports returns the reports about the prefixes that begin with prefix, as sitereport.Under does.
	ListReports(ctx context.Context, prefix string) ([]command.SiteReport, error)
}

// putReport serves PUT /v1/report/PREFIX.
func (a api) putReport(x *http.Exchange) error {
	prefix := x.PathArg()
	e := sitereport.Entry{Prefix: x.Root() + prefix}
	if err := cmp.Or(http.CheckKey(prefix), http.CheckKey(e.Prefix), x.BeginListing(prefix)); err != nil {
		return err
	}
	if who := x.Identity(); who != nil {
		if err := x.Need(acl.Read, acl.Key, e.Prefix); err != nil {
			return err
		}
		e.Partial = !x.MayReadTree(prefix)
		// The tokens of a team share their reports, so that a new token continues those of the old one.
		e.Owner = "root " + x.Root()
		if who.Root == "" || who.PerSite {
			e.Owner = strconv.FormatUint(uint64(who.ID.Owner()), 16)
		}
	}
	if err := x.DecodeSetting("Report", http.DecodeStrictly, &e.Report); err != nil {
		return err
	}
	ttl, err := normalizeReport(&e.Report)
	if err != nil {
		return err
	}
	info, err := checkReportedIndex(x, e.Index)
	if err != nil {
		return err
	}
	e.Revision = info.Revision
	delivered, err := a.reports.PutReport(x.Context(), e, ttl)
	if errors.Is(err, sitereport.ErrFull) {
		return &http.Problem{
			Status: nethttp.StatusTooManyRequests, Code: http.CodeTooMany, Text: "The report was not stored: " + err.Error(),
			Hint: "give each program a constant Name and a TTL, so that the reports of stopped programs make room",
		}
	}
	return x.ReplyOrFail(command.ReportReceipt{Site: info.Site, Delivered: delivered}, err)
}

// normalizeReport validates a client's report, shortens its reason, and returns its TTL.
func normalizeReport(r *command.Report) (ttl time.Duration, err error) {
	switch {
	case r.Index == 0:
		return 0, http.BadRequest("Invalid report: it has no Index").Advise("set Index to the X-Consul-Index of the read of the prefix")
	case r.State != command.SiteApplied && r.State != command.SiteFailed && r.State != command.SiteSilent:
		return 0, http.BadRequest(fmt.Sprintf("Invalid report: State must be %q, %q or %q, not %.40q",
			command.SiteApplied, command.SiteFailed, command.SiteSilent, r.State))
	case len(r.Name) > sitereport.MaxName || strings.ContainsFunc(r.Name, termsafe.IsControl):
		return 0, http.BadRequest(fmt.Sprintf("Invalid report: Name must have at most %d bytes, and no control characters", sitereport.MaxName))
	}
	if r.TTL != "" {
		if ttl, err = time.ParseDuration(r.TTL); err != nil || ttl < minReportTTL || ttl > maxReportTTL {
			return 0, http.BadRequest(fmt.Sprintf("Invalid report: the TTL %.40q is not a duration from 1s to 24h", r.TTL))
		}
		r.TTL = ttl.String()
	}
	if len(r.Reason) > command.MaxReportReason {
		r.Reason = strings.Clone(strings.ToValidUTF8(r.Reason[:command.MaxReportReason], ""))
	}
	return ttl, nil
}

// checkReportedIndex returns an error unless the cluster supports reports and has issued index. It needs
// the leader only if this node has not reached the index, which the program may have read at another.
func checkReportedIndex(x *http.Exchange, index uint64) (command.ReadInfo, error) {
	check := func(v command.View) error { return v.Given(index) }
	info, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, check)
	if err == nil && index > info.Revision {
		info, err = x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, check)
	}
	if err == nil && index > info.Revision {
		err = http.BadRequest(fmt.Sprintf("Invalid report: Index is %d, but the cluster is only at revision %d", index, info.Revision)).
			Advise("read the prefix again, and report the X-Consul-Index of that read")
	}
	return info, err
}

// getReports serves GET /v1/report/PREFIX.
func (a api) getReports(x *http.Exchange) error {
	prefix := x.PathArg()
	if err := cmp.Or(http.CheckKey(prefix), x.BeginListing(prefix)); err != nil {
		return err
	}
	if who := x.Identity(); who != nil && !who.MayUnder(acl.Read, x.Root()+prefix) {
		return x.NeedTree(acl.Read, acl.Key, x.Root()+prefix)
	}
	readable := func(full string) bool {
		rest, inside := strings.CutPrefix(full, x.Root())
		return inside && x.MayReadTree(rest)
	}
	all, err := listReports(x.Context(), a.reports, x.Root()+prefix, readable)
	visible := []command.SiteReport{}
	for _, r := range all {
		if readable(r.Prefix) {
			r.Prefix = strings.TrimPrefix(r.Prefix, x.Root())
			visible = append(visible, r)
		}
	}
	if len(visible) < len(all) {
		x.MarkFiltered()
	}
	return x.ReplyOrFail(visible, x.VisibleSubsetError(err))
}

// listReports returns the reports under prefix, with the messages of those programs whose prefixes are all readable.
func listReports(ctx context.Context, from Reporter, prefix string, readable func(string) bool) ([]command.SiteReport, error) {
	all, err := from.ListReports(ctx, prefix)
	withheld := func(r command.SiteReport) bool {
		return r.Reason == sitereport.Withheld || r.Failure == sitereport.Withheld
	}
	if slices.ContainsFunc(all, withheld) {
		// Only the full list has the program's other prefixes. A site that holds a subset cannot get it.
		if full, err := from.ListReports(ctx, ""); err == nil {
			all = full
		}
	}
	outside := func(r command.SiteReport) bool { return !strings.HasPrefix(r.Prefix, prefix) }
	return slices.DeleteFunc(sitereport.Withhold(all, readable), outside), err
}
