package node_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestClaim_GrantsOneHolderAndPrefersLearners(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.add("e1", "east", command.RoleLearner)
		c.add("w1", "west", command.RoleLearner)
		ask := func(want string, names ...string) {
			t.Helper()
			var holders []string
			for range 12 {
				holders = nil
				for _, name := range names {
					if held, err := c.members[name].n.Load().Claim(t.Context(), "work", []byte(name)); err != nil {
						t.Fatal(err)
					} else if held {
						holders = append(holders, name)
					}
				}
				time.Sleep(time.Second) // in virtual time
			}
			all, err := c.members["w1"].n.Load().Duties(t.Context())
			if err != nil || !slices.Equal(holders, []string{want}) || len(all) != 1 || all[0].Node != want || string(all[0].Report) != want {
				t.Fatalf("of %v: %v hold it, not %s; the leader says %+v, %v", names, holders, want, all, err)
			}
		}
		ask("n1", "n1")
		ask("e1", "n1", "e1", "w1")
		if err := c.leader().n.Load().StepDown(t.Context()); err != nil {
			t.Fatal(err)
		}
		ask("e1", "w1", "n1", "e1")
		ask("w1", "n1", "w1")
		ask("n2", "n2")
		ask("n2", "w1", "n2") // w1 has lost this lease before
	})
}
