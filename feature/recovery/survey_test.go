package recovery_test

import (
	"context"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestAskNodes_FindsTheOtherMembersFromOneAddress(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		voter := w.StartHome(1)
		east, west := w.StartLearner("east"), w.StartLearner("west")
		revision := voter.Put("key", "value")
		w.AwaitValue(agenttest.SettleTime, "key", "value", east, west)
		agenttest.Stop(voter)

		hosts := map[string]*agenttest.Host{}
		for _, h := range w.Hosts {
			hosts[h.Config.HTTP] = h
		}
		s := recovery.Surveyor{
			Addresses:  []string{east.Config.HTTP},
			Advertised: func(address string) (string, bool) { return address, hosts[address] != nil },
			AskClientPort: func(ctx context.Context, address string) recovery.Report {
				survivors, _, err := hosts[address].KV().Survivors(ctx)
				return recovery.Report{Survivors: survivors, Err: err}
			},
		}
		var asked []string
		for _, r := range s.AskNodes(w.Ctx, nil) {
			asked = append(asked, hosts[r.Address].Name)
			if (r.Err != nil) != (r.Address == voter.Config.HTTP) || r.FromVoter() {
				w.Errorf("the report of %s is %+v", r.Address, r)
			}
			wrong := func(m command.Standing) bool { return m.Reachable == m.Voter || (m.Reachable && m.Revision < revision) }
			if r.Err == nil && (len(r.Members) != 3 || slices.ContainsFunc(r.Members, wrong)) {
				w.Errorf("%s reports the members %+v", r.Address, r.Members)
			}
		}
		if want := []string{"east1", "n1", "west1"}; !slices.Equal(asked, want) {
			w.Errorf("the survey has asked %v, want %v", asked, want)
		}
	})
}
