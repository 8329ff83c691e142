package transport

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// withForks starts a node in the given epoch that knows of the given forks. The counter passed as
// told is incremented whenever the node is notified that site east is the new home site.
func withForks(t *testing.T, b *addrBook, name string, epoch uint64, told *atomic.Int32, forks ...epochs.Fork) *Transport {
	t.Helper()
	h := hello(name)
	h.Epoch = epoch
	cfg := testConfig(t, b, h)
	cfg.Node.(*testNode).forks = func() []epochs.Fork { return forks }
	cfg.Node.(*testNode).newer = func(f []epochs.Fork) {
		if len(f) == 1 && f[0].Site == "east" {
			told.Add(1)
		}
	}
	return start(t, b, cfg, nil)
}

// A node in an old epoch learns of the new one on first contact, whichever side dials. The peer may
// itself still be in the old epoch.
func TestHandshake_NotifiesNodeOfNewerEpoch(t *testing.T) {
	fork := epochs.Fork{Epoch: 2, Site: "east", Begins: 7}
	for name, newer := range map[string]uint64{"the new home": 2, "one that has heard of it": 1} {
		for _, oldDials := range []bool{true, false} {
			b := newAddrBook()
			var old, told atomic.Int32
			n1 := withForks(t, b, "n1", 1, &old)
			n2 := withForks(t, b, "n2", newer, &told, fork)
			from, to := n2, n1
			if oldDials {
				from, to = n1, n2
			}
			c, err := from.dial(context.Background(), purposeRaft, "", to.Addr())
			if err == nil {
				c.Close()
			}
			if refused := newer == 2; refused != errors.Is(err, command.ErrStaleEpoch) {
				t.Errorf("%s, the old one dials: %v: %v", name, oldDials, err)
			}
			if old.Load() != 1 || (newer == 2 && told.Load() != 0) {
				t.Errorf("%s, the old one dials: %v: told %d and %d times", name, oldDials, old.Load(), told.Load())
			}
		}
	}
}

// Two sites that were promoted independently reject each other, although their epoch numbers are
// equal.
func TestHandshake_RejectsOtherHomeOfSameEpoch(t *testing.T) {
	b := newAddrBook()
	var none atomic.Int32
	n1 := withForks(t, b, "n1", 2, &none, epochs.Fork{Epoch: 2, Site: "east", Begins: 7})
	n2 := withForks(t, b, "n2", 2, &none, epochs.Fork{Epoch: 2, Site: "west", Begins: 7})
	for range 2 {
		if _, err := n1.dial(context.Background(), purposeCall, "", n2.Addr()); err == nil || !strings.Contains(err.Error(), "two sites were promoted") {
			t.Errorf("they talk: %v", err)
		}
	}
}

// An operator must decide what to do with the diverged writes, so each node logs them once.
func TestHandshake_LogsDivergenceOfTwoHomesOnce(t *testing.T) {
	b := newAddrBook()
	home := func(name, site string, at, revision uint64) (*Transport, *strings.Builder) {
		h, logged := hello(name), new(strings.Builder)
		h.Epoch, h.Revision = 2, revision
		cfg := testConfig(t, b, h)
		cfg.Log = hclog.New(&hclog.LoggerOptions{Output: logged, Mutex: new(sync.Mutex)})
		cfg.Node.(*testNode).forks = func() []epochs.Fork { return []epochs.Fork{{Epoch: 2, Site: site, Revision: at, Begins: 1000}} }
		return start(t, b, cfg, nil), logged
	}
	n1, one := home("n1", "east", 7, 1016)
	n2, two := home("n2", "west", 9, 1004)
	for range 3 {
		if _, err := n1.dial(context.Background(), purposeCall, "", n2.Addr()); err == nil {
			t.Error("they talk")
		}
	}
	n1.Close()
	n2.Close()
	for name, logged := range map[string]string{"n1": one.String(), "n2": two.String()} {
		for _, want := range []string{`east="was promoted at revision 7, and has since written 16 revisions, up to revision 1016"`, `west="was promoted at revision 9, and has since written 4 revisions, up to revision 1004"`} {
			if strings.Count(logged, want) != 1 {
				t.Errorf("%s does not say once: %s\n%s", name, want, logged)
			}
		}
	}
}
