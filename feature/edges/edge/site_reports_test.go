package edge_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// sendReport sends a report about app/, and checks the receipt.
func sendReport(h *agenttest.Host, state command.SiteState, index uint64, delivered bool) {
	h.World.Helper()
	got, err := h.KV().Report(h.World.Ctx, "app/", command.Report{Index: index, State: state})
	if want := (command.ReportReceipt{Site: h.Site, Delivered: delivered}); err != nil || got != want {
		h.World.Fatalf("%s responds with %+v and %v, want %+v", h, got, err, want)
	}
}

// awaitReports waits until n reports about app/ have the given state and FailedIndex.
func awaitReports(h *agenttest.Host, limit time.Duration, n int, state command.SiteState, failed uint64) {
	h.World.Helper()
	h.World.Within(limit, fmt.Sprintf("%d reports are %s", n, state), func() bool {
		all, _ := h.KV().Reports(h.World.Ctx, "app/")
		return n == len(slices.DeleteFunc(all, func(r command.SiteReport) bool {
			return r.State != state || r.FailedIndex != failed || r.Site != h.World.Named(r.Node).Site
		}))
	})
}

func TestReports_ReachTheLeaderAcrossPartitionsAndFailovers(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(3)
		good, bad := n1.Put("app/a", "good"), n1.Put("app/a", "bad")
		remote := append(w.StartSite("shop", 2), w.StartLearner("east"))
		_, err := n1.KV().SetSitePolicy(w.Ctx, command.SitePolicy{Site: "*", ReadOnly: true})
		w.Must(err)
		before := n1.Put("other", "1")
		for _, h := range w.Hosts {
			sendReport(h, command.SiteApplied, good, true)
		}
		for _, h := range w.Hosts {
			awaitReports(h, time.Second, 6, command.SiteApplied, 0)
		}
		if after := n1.Put("other", "2"); after != before+1 {
			w.Errorf("the reports have created %d revisions", after-before-1)
		}

		w.Cut(remote, w.Voters)
		for _, h := range remote {
			sendReport(h, command.SiteFailed, bad, false)
			sendReport(h, command.SiteApplied, good, false)
		}
		awaitReports(n1, 3*time.Minute, 3, command.SiteSilent, 0)
		w.Heal()
		awaitReports(n1, agenttest.SettleTime, 3, command.SiteApplied, bad)

		w.Leader().KillProcess()
		awaitReports(remote[2], 10*time.Second, 3, command.SiteApplied, bad)
	})
}

func TestReports_RejectInvalidRequests(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Limit("shop", "app/")
		h := w.StartEdge("shop")
		for _, body := range []string{
			``, `{"State":"applied"}`, `{"Index":1}`, `{"Index":999,"State":"applied"}`, `{"Index":1,"State":"offline"}`,
			`{"Index":1,"State":"applied","Site":"other"}`, `{"Index":1,"State":"applied","TTL":"0s"}`, `{"Index":1,"State":"applied","Name":"\u001b"}`,
		} {
			if status, text := h.Request("PUT", "/v1/report/app/", body, "", ""); status != http.StatusBadRequest {
				w.Errorf("%s: %d %s", body, status, text)
			}
		}
		body := `{"index":1,"state":"failed","reason":"` + strings.Repeat("€", 1000) + `"}`
		for request, want := range map[[3]string]int{{"PUT", "app/", body}: 200, {"PUT", "hq/", body}: 421, {"PUT", "", body}: 421, {"GET", "hq/"}: 421} {
			if status, text := h.Request(request[0], "/v1/report/"+request[1], request[2], "Content-Type", "application/x-www-form-urlencoded"); status != want {
				w.Errorf("%v: %d %s", request[:2], status, text)
			}
		}
		if all, err := n1.KV().Reports(w.Ctx, ""); len(all) != 1 || all[0].Failure != strings.Repeat("€", command.MaxReportReason/3) {
			w.Errorf("the reports are %v, %v", all, err)
		}
	})
}

func TestReports_KeepTeamsApart(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		tokenWith := func(name, root, rules string) *client.Client {
			for _, request := range [][2]string{
				{"policy", fmt.Sprintf(`{"Name":%q,"Rules":%q}`, name, rules)},
				{"token", fmt.Sprintf(`{"Root":%q,"Policies":[{"Name":%q}]}`, root, name)},
			} {
				status, text := n1.Request("PUT", "/v1/acl/"+request[0], request[1], "X-Consul-Token", w.Token)
				var token client.Token
				if status != http.StatusOK || json.Unmarshal([]byte(text), &token) != nil {
					w.Fatal(status, text)
				} else if token.SecretID != "" {
					return n1.As(token.SecretID)
				}
			}
			return nil
		}
		team := tokenWith("team", "team/", `key_prefix "" { policy = "read" }`)
		partial := tokenWith("partial", "", `key_prefix "" { policy = "read" } key "team/app/secret" { policy = "deny" }`)
		applied := command.Report{Index: 1, State: command.SiteApplied}
		_, err := team.Report(w.Ctx, "app/", command.Report{Index: 1, State: command.SiteFailed})
		w.Must(err)
		for _, prefix := range []string{"team/app/", "other/"} {
			_, err = n1.KV().Report(w.Ctx, prefix, applied)
			w.Must(err)
		}
		inner := tokenWith("inner", "", `key_prefix "team/app/x/" { policy = "read" }`)
		if _, err := inner.Report(w.Ctx, "team/app/", applied); !errors.Is(err, command.ErrForbidden) {
			w.Errorf("a token that may not read the prefix got %v", err)
		}
		if all, err := partial.Reports(w.Ctx, ""); len(all) != 1 || all[0].Prefix != "other/" {
			w.Errorf("that token sees %v, %v", all, err)
		}
		if all, err := team.Reports(w.Ctx, ""); len(all) != 2 || all[0].Prefix != "app/" || all[0].State == all[1].State {
			w.Errorf("the team sees %v, %v", all, err)
		}
	})
}
