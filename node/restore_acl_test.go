package node_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

func TestRestore_FailsIfItBeganBeforeACLsWereTurnedOn(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		for _, m := range c.firstVoters() {
			m.start()
		}
		for _, m := range c.members {
			m.waitJoined()
		}
		n, file := c.leader().n.Load(), c.leader().snapshotFile()
		if res, err := n.Propose(t.Context(), &command.SettingPut{Name: command.SettingACLMode, Value: []byte(`{"Mode":"deny"}`)}); err != nil || !res.OK {
			t.Fatal(res, err)
		}
		for checked, want := range map[bool]error{false: command.ErrNotReady, true: nil} {
			ctx := provenance.WithProof(t.Context(), provenance.Proof{Restore: true, Checked: checked})
			if _, err := n.Restore(ctx, bytes.NewReader(file)); !errors.Is(err, want) {
				t.Errorf("checked %v: got %v, want %v", checked, err, want)
			}
		}
	})
}
