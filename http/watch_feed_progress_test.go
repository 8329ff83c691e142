package http

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// outline returns the IDs and names of events.
func outline(events []event) string {
	var parts []string
	for _, e := range events {
		parts = append(parts, strings.TrimSpace(e.id+" "+e.name))
	}
	return strings.Join(parts, ",")
}

func TestFeed_EndsEachRevisionAtOnce(t *testing.T) {
	// The hub reads the largest revision in several steps, of which only the first has a key of the feed.
	for _, size := range []int{1, 10 << 10, 100 << 10} {
		synctest.Test(t, func(t *testing.T) {
			n, s := liveNode(t)
			plain, progress, other := follow(t, s, "new/"), follow(t, s, "new/?progress"), follow(t, s, "other/")
			defer func() { plain.close(); progress.close(); other.close() }()
			plain.take()
			progress.take()
			many := &command.PutMany{}
			for i := range 300 {
				many.KVs = append(many.KVs, command.KV{Key: fmt.Sprint([]string{"new/", "other/"}[min(i/2, 1)], i), Value: make([]byte, size)})
			}
			r := n.apply(many).Revision
			want := func(p *tap, format string) {
				t.Helper()
				if got, want := outline(p.take()), fmt.Sprintf(format, r); got != want {
					t.Errorf("values of %d bytes: got %q, want %q", size, got, want)
				}
			}
			want(plain, "%d.0 put,%[1]d.1 put,%[1]d")
			want(progress, "%d.0 put,%[1]d.1 put,%[1]d sync")

			resumed := follow(t, s, "new/?progress", "Last-Event-ID", fmt.Sprint(r, ".1"))
			defer resumed.close()
			want(resumed, "%d.1,%[1]d sync,%[1]d,heartbeat")
			put(n, "other/x", "v")
			if got := outline(progress.take()); got != "" {
				t.Errorf("a revision without a change for the feed: got %q", got)
			}
		})
	}
}

func TestFeed_SendsStalenessAsDataOnlyWithProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		n.info.Staleness, n.info.StalenessKnown = 120*time.Millisecond, true
		plain, progress, refused := follow(t, s, ""), follow(t, s, "?progress"), follow(t, s, "?progress=false")
		defer func() { plain.close(); progress.close(); refused.close() }()
		time.Sleep(2500 * time.Millisecond) // virtual
		n.mu.Lock()
		n.info.StalenessKnown = false
		n.mu.Unlock()
		time.Sleep(time.Second) // virtual
		data := func(p *tap) (all string) {
			for _, e := range p.take() {
				all += e.name + e.data
			}
			return all
		}
		if got, want := data(progress), strings.Repeat(`heartbeat{"Staleness":120}`, 3)+`heartbeat{"Staleness":null}`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if got := data(plain) + data(refused); got != "" {
			t.Errorf("without progress: %s", got)
		}
	})
}

func TestFeed_AnnouncesChangedRightsAsAnEventWithProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGuarded(t)
		s.n.waits = true
		secret, accessor := s.token(readAll)
		p := follow(t, s.Server, "?progress", "X-Consul-Token", secret)
		defer p.close()
		s.revoke(accessor, "without policies")
		if got := fmt.Sprint(p.take()); !strings.Contains(got, `rights {"Lost":true,"Gained":false}`) {
			t.Error(got)
		}
	})
}
