package jobs

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

func TestConflictWith_RejectsAMoveAndAMirrorInEitherOrder(t *testing.T) {
	job := func(kind command.JobKind, mode command.SendMode, from, target string) *record {
		return &record{
			Spec:   command.JobSpec{Kind: kind, Mode: mode, To: make([]command.Endpoint, 1)},
			Stores: remotecopy.Identities{{Cluster: "home", Prefix: from}, {Cluster: target, Prefix: "app/"}},
		}
	}
	for _, c := range []struct {
		mirrorTo, moveFrom, moveTo string
		rejected                   bool
	}{
		{"etcd 1", "app/", "etcd 1", true},
		{"etcd 1", "other/", "etcd 1", true},
		{"etcd 1", "app/", "etcd 2", false},
		{"consul at a", "app/sub/", "consul at b", true},
		{"consul at a", "other/", "consul at b", false},
	} {
		mirror, move := job(command.JobMirror, "", "app/", c.mirrorTo), job(command.JobSend, command.ModeMove, c.moveFrom, c.moveTo)
		both := []*record{mirror, move}
		for _, r := range both {
			if err := r.conflictWith(both); (err != nil) != c.rejected {
				t.Errorf("%+v, %s: %v", c, r.Spec.Kind, err)
			}
		}
	}
}
