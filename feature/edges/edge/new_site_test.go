package edge_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestNewSite_GetsNoKeysWithoutAPolicy(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("pay/salaries", "private")
		old := w.StartEdge("office")
		w.StartLearner("east")
		n1.Limit("shop-*", "config/")

		agenttest.Stop(old)
		second, atLearner := w.Add("office-b", "office", command.RoleEdge), w.Add("east-edge", "east", command.RoleEdge)
		w.Start(old, second, atLearner)
		w.AwaitValue(agenttest.SettleTime, "pay/salaries", "private", old, second, atLearner)

		typo, atHome := w.Add("typo", "shop17", command.RoleEdge), w.Add("default", agenttest.Home, command.RoleEdge)
		agenttest.Launch(typo, atHome)
		time.Sleep(time.Minute)
		for _, h := range []*agenttest.Host{typo, atHome} {
			if _, body := h.Request("GET", "/readyz", "", "", ""); !strings.Contains(body, "holdfast sites set "+h.Site) {
				w.Errorf("%s does not show the remedy: %s", h, body)
			}
			if strings.Contains(string(h.DiskContents()), "private") {
				w.Errorf("%s has got the salaries", h)
			}
			_, err := n1.KV().SetSitePolicy(w.Ctx, command.SitePolicy{Site: h.Site, Unrestricted: true})
			w.Must(err)
		}
		w.AwaitValue(2*time.Minute, "pay/salaries", "private", typo, atHome)
	})
}

func TestSitePolicy_NamesTheLearnersThatItShutsOut(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		w.StartLearner("east")
		for id, token := range map[string]command.JoinTokenRecord{
			"AAAAAAAAAA": {Site: "factory", Role: command.RoleLearner, Expires: time.Now().Add(time.Hour)},
			"BBBBBBBBBB": {Site: "east", Role: command.RoleLearner, Expires: time.Now().Add(time.Hour)},
			"CCCCCCCCCC": {Site: "shop", Role: command.RoleEdge, Expires: time.Now().Add(time.Hour)},
			"DDDDDDDDDD": {Site: "expired", Role: command.RoleLearner, Expires: time.Now().Add(time.Second)},
		} {
			token.ID = id
			_, err := n1.KV().RecordJoinToken(w.Ctx, token)
			w.Must(err)
		}
		time.Sleep(time.Minute)
		set := func(p command.SitePolicy) func(context.Context) error {
			return func(ctx context.Context) error { _, err := n1.KV().SetSitePolicy(ctx, p); return err }
		}
		expect := func(want string, change func(context.Context) error) {
			w.Helper()
			plan, err := client.DryRun(w.Ctx, change)
			w.Must(err)
			var got []string
			for _, e := range plan.Effects {
				if e.Kind == command.EffectLockOut {
					got = append(got, e.Examples...)
				}
			}
			if strings.Join(got, ",") != want {
				w.Errorf("got the effects %v, want a lock-out of %q", plan.Effects, want)
			}
		}
		noKeys := set(command.SitePolicy{Site: "*", NoKeys: true})
		expect("factory", noKeys)
		expect("factory", set(command.SitePolicy{Site: "f*", Prefixes: []string{"config/"}}))
		expect("", set(command.SitePolicy{Site: "*", ReadOnly: true}))

		n1.Limit("kind=small", "config/")
		expect("factory", func(ctx context.Context) error {
			_, _, err := n1.KV().LabelSite(ctx, "factory", command.LabelChange{Set: command.Labels{"kind": "small"}})
			return err
		})
		w.Must(set(command.SitePolicy{Site: "factory", Unrestricted: true})(w.Ctx))
		expect("", noKeys)
	})
}
