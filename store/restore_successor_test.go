package store

import (
	"reflect"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/check"
	"github.com/holdfast-db/holdfast/store/restore"
)

func successorOf(t *testing.T, from *State, afterEpoch uint64) (*State, epochs.Fork) {
	t.Helper()
	to := restore.Target{Dir: t.TempDir(), Node: "n1", Site: "home", Succeed: true, AfterEpoch: afterEpoch}
	got, err := RestoreDir(t.Context(), to, sourceOf(t, from, snapshotOf(t, from), from.Revision()))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := check.Dir(to.Dir, VerifySavedDelta, func(p check.Problem) { t.Errorf("%+v", p) }); err != nil {
		t.Fatal(err)
	}
	return openTestState(t, StateConfig{Dir: to.Dir}), *got.Fork
}

func TestRestoreDir_SuccessorContinuesTheCluster(t *testing.T) {
	from, _ := clusterWithSnapshot(t)
	learner := command.Member{ID: "e1-1", Name: "e1", Role: command.RoleLearner}
	inOneEntry(t, from, func(b *Batch) {
		b.SetMember(learner)
		b.Put(command.Record{Key: SpaceRemoved + "e2-1", CreateRevision: b.NextRevision()})
		b.Put(command.Record{Key: SpaceSettings + command.SettingBackup, Value: []byte("{}"), CreateRevision: b.NextRevision()})
	})
	first, fork := successorOf(t, from, 0)
	if fork.Epoch != 2 || fork.Revision != from.Revision() || fork.Lineage != from.Head().Lineage || fork.Begins != first.Revision() || fork.Has(1, 1) {
		t.Errorf("fork %+v of %+v", fork, from.Head())
	}
	if _, later := successorOf(t, from, 2); later.Epoch != 3 || later.Begins <= fork.Begins {
		t.Errorf("%+v does not pass %+v", later, fork)
	}

	s, second := successorOf(t, first, 0)
	if c, forks := s.Head().Cluster, s.Forks(); c.ID != "old" || c.Epoch != 3 || len(forks) != 2 || !epochs.SameFork(forks[0], fork) {
		t.Errorf("cluster %+v with forks %+v", c, forks)
	}
	if f, _ := epochs.ForkAfter([]epochs.Fork{second}, 1); f.Committed != 0 {
		t.Errorf("a node that has missed an unknown fork shares revision %d", f.Committed)
	}
	if conf, _ := s.Configuration(); len(conf.Servers) != 2 || len(s.Members()) != 2 || s.Members()[0] != learner {
		t.Errorf("members %+v in %+v", s.Members(), conf)
	}
	v := mustView(t, s)
	if removed, err := v.WasRemoved("e2-1"); !removed {
		t.Errorf("the removal is lost: %v", err)
	}
	if _, at, err := v.Setting(command.SettingBackup); at != from.Revision() {
		t.Errorf("the backup's setting is at revision %d: %v", at, err)
	}
}

func TestTransfer_FromASuccessorReusesOwnRecords(t *testing.T) {
	from := stateWithRandomValues(t)
	inOneEntry(t, from, func(b *Batch) { b.SetCluster(command.Cluster{ID: "old"}) })
	learner := openLearner(t, from)
	s, _ := successorOf(t, from, 0)
	if !reflect.DeepEqual(liveRecords(t, s), liveRecords(t, from)) {
		t.Error("the records have changed")
	}
	putKey(t, learner, "k1", "lost")
	full := replaceFrom(t, s, openTestState(t, StateConfig{}))
	if sent := replaceFrom(t, s, learner); sent > full/4 {
		t.Errorf("sent %d of %d bytes", sent, full)
	}
}
