package node_test

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestLearnerCertificate_LimitsProposals(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		n := c.leader().n.Load()
		setting := func(name string) command.Command {
			return &command.SettingsChange{Changes: []command.SettingChange{{Name: name, Value: []byte("{}")}}}
		}
		for cmd, allowed := range map[command.Command]bool{
			&command.Put{Key: "a"}: true, setting("acl/use/a"): true,
			setting("acl/token/a"): false, &command.Stage{ID: "a"}: false, &command.Restore{ID: "a"}: false,
		} {
			const propose = 1
			req := command.Append(binary.BigEndian.AppendUint64(nil, n.Status().Term), cmd)
			_, err := n.Call(c.timeoutContext(), command.Hello{ID: "e1-01", Name: "e1", MayOnlyLearn: true}, propose, req)
			if errors.Is(err, command.ErrWrongCertificate) == allowed {
				t.Errorf("%T %+v: %v", cmd, cmd, err)
			}
		}
	})
}

func TestCheck_RejectsRemovedMemberWithoutStartCount(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		n := c.leader().n.Load()
		e := c.add("e1", "east", command.RoleLearner)
		if err := n.RemovePeer(c.timeoutContext(), e.id.ID, ""); err != nil {
			t.Fatal(err)
		}
		<-e.n.Load().Fatal()
		e.stop()
		delete(c.members, "e1")
		if err := n.Check(command.Hello{ID: e.id.ID, Name: "e1"}); !errors.Is(err, command.ErrRemoved) {
			t.Errorf("it is let in: %v", err)
		}
	})
}

func TestLearnerCertificate_IsInvalidForMemberOfOtherSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		w := c.add("w1", "west", command.RoleLearner)
		for peer, want := range map[[3]string]error{
			{w.id.ID, "w1", "west"}: nil, {"w1-02", "w1", "west"}: nil,
			{w.id.ID, "e1", "east"}: command.ErrWrongCertificate, {"w1-02", "w1", "east"}: command.ErrWrongCertificate,
		} {
			if err := c.leader().n.Load().Check(command.Hello{ID: peer[0], Name: peer[1], Site: peer[2], MayOnlyLearn: true}); !errors.Is(err, want) {
				t.Errorf("%v: %v", peer, err)
			}
		}
	})
}
