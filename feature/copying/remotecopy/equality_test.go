package remotecopy

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// putContent writes the key k.
func (n *testNode) putContent(c command.Content) {
	put := &command.Put{Key: "k", Value: c.Value, Flags: c.Flags, TTL: c.TTL}
	if c.Locked {
		n.do(&command.SessionCreate{Session: command.Session{ID: "s", Behavior: command.BehaviorDelete}})
		put.Mode, put.Session = command.PutAcquire, "s"
	}
	n.do(put)
}

func (n *testNode) wantContent(want command.Content) {
	n.t.Helper()
	if rec, err := n.Get("k"); err != nil || !rec.Content().Equal(want) {
		n.t.Errorf("got %+v, %v, want %+v", rec.Content(), err, want)
	}
}

// setProtocol makes the node play a cluster of the given protocol version.
func (n *testNode) setProtocol(protocol uint32) { n.lacksTTLs.Store(protocol < command.ProtocolFleets) }

var (
	permanent = command.Content{Value: []byte("v")}
	expiring  = command.Content{Value: []byte("v"), TTL: time.Hour}
	held      = command.Content{Value: []byte("v"), Locked: true}
)

func TestSend_ComparesLifetimes(t *testing.T) {
	const older = command.ProtocolExpiry
	for _, c := range []struct {
		name                     string
		mode                     command.SendMode
		from, to, want           command.Content
		fromProtocol, toProtocol uint32
		results                  string
	}{
		{"move to a copy that expires", command.ModeMove, permanent, expiring, expiring, 0, 0, "conflict:k"},
		{"move to a held copy", command.ModeMove, permanent, held, held, 0, 0, "conflict:k"},
		{"move to an older copy that expires", command.ModeMove, permanent, expiring, expiring, 0, older, "conflict:k"},
		{"move from an older cluster to a copy that expires", command.ModeMove, permanent, expiring, expiring, older, 0, "conflict:k"},
		{"move of a TTL to an older cluster", command.ModeMove, expiring, permanent, permanent, 0, older, "conflict:k"},
		{"move of a TTL from an older cluster", command.ModeMove, expiring, permanent, permanent, older, 0, "conflict:k"},
		{"move with the same TTL", command.ModeMove, expiring, expiring, expiring, 0, 0, "moved:k"},
		{"overwrite removes a TTL", command.ModeOverwrite, permanent, expiring, permanent, 0, 0, "sent:k"},
		{"repair adds a TTL", command.ModeRepair, expiring, permanent, expiring, 0, 0, "sent:k"},
		{"repair cannot release a lock", command.ModeRepair, permanent, held, held, 0, 0, "conflict:k"},
		{"a lock is not copied", command.ModeRepair, held, permanent, permanent, 0, 0, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := newNode(t, "a"), newNode(t, "b")
			for n, protocol := range map[*testNode]uint32{a: c.fromProtocol, b: c.toProtocol} {
				if protocol != 0 {
					n.setProtocol(protocol)
				}
			}
			a.putContent(c.from)
			b.putContent(c.to)
			if got := send(t, command.JobSpec{Mode: c.mode}, a.under(""), b.under("")); got != c.results {
				t.Errorf("the results are %q, want %q", got, c.results)
			}
			b.wantContent(c.want)
			if c.results != "moved:k" {
				a.wantContent(c.from)
			}
		})
	}
}

func TestSend_DoesNotTrustTheHashesOfAnOlderTarget(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	a.putContent(permanent)
	b.putContent(expiring)
	b.setProtocol(command.ProtocolExpiry)
	older := &Cluster{Call: func(ctx context.Context, r *Request) (*Reply, error) {
		reply, err := b.under("").Call(ctx, r)
		for i := range reply.Page.Same {
			reply.Page.Same[i] = true
		}
		return reply, err
	}}
	if got := send(t, command.JobSpec{Mode: command.ModeMove}, a.under(""), older); got != "conflict:k" {
		t.Errorf("the results are %q", got)
	}
}

func TestCompare_FindsDifferentTTLs(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	a.putContent(permanent)
	b.putContent(expiring)
	for from, to := range map[*testNode]*testNode{a: b, b: a} {
		var detail string
		task := Task{From: from.under(""), To: []Store{to.under("")}, Counter: &Counter{Each: func(r command.KeyResult) { detail = r.Detail }}}
		must(t, task.Compare(t.Context(), SnapshotOptions{}))
		if detail != "TTLs differ" {
			t.Errorf("the detail is %q", detail)
		}
	}
}

func TestMirror_AddsTTLsAfterUpgradeOrNamesTheirLoss(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newNode(t, "a"), newNode(t, "b")
			a.putContent(expiring)
			b.setProtocol(command.ProtocolExpiry)
			from, to := a.under(""), b.under("")
			must(t, Establish(t.Context(), command.Mirror{ID: "m"}, from, to, false))
			startMirror(t, from, to)
			<-time.After(time.Minute)
			b.wantContent(permanent)
			if upgraded {
				b.setProtocol(command.ProtocolFleets)
				<-time.After(time.Minute)
				b.wantContent(expiring)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			m := &Mirror{ID: "m", From: from, To: to, Retry: forever, Counter: &Counter{}, Switch: true, AcceptLosses: true}
			must(t, m.Run(ctx))
			if strings.Contains(m.Losses(), `: 1, such as "k"`) == upgraded {
				t.Errorf("upgraded: %v, losses: %q", upgraded, m.Losses())
			}
		})
	}
}
