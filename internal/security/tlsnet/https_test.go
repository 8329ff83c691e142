package tlsnet

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/pki"
)

func TestKeeper_ServesClientsWithTheCertificateOfItsFormerID(t *testing.T) {
	for _, role := range []command.Role{command.RoleLearner, command.RoleEdge} {
		inVirtualTime(t, func(w *world) {
			w.node("n1", "home", &pki.Config{Secret: secret})
			members := []string{"n1:1"}
			cfg := w.byToken(role, members...)
			former := w.node("e1", "east", cfg).keeper.ForClients()
			cfg.ID, cfg.HasData, members[0] = "e1-02", true, "n1:2"
			k := pki.New(*cfg)
			if k.Begin(w.Context()) == nil {
				w.Error("the former certificate is used for peers")
			}
			if got := k.ForClients(); got == nil || !got.Leaf.Equal(former.Leaf) {
				w.Error("clients do not get the former certificate")
			}
			members[0] = "n1:1"
			if w.must(k.Begin(w.Context())); k.ForClients().Leaf.Equal(former.Leaf) {
				w.Error("clients do not get the new certificate")
			}
		})
	}
}

// meteredConn adds the bytes of both directions to total.
type meteredConn struct {
	net.Conn
	total *atomic.Int64
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.total.Add(int64(n))
	return n, err
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.total.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestKeeper_RenewsEarlyForHTTPS(t *testing.T) {
	const day = 24 * time.Hour
	inVirtualTime(t, func(w *world) {
		n1 := w.node("n1", "home", &pki.Config{Secret: secret})
		cfg := w.byToken(command.RoleEdge, "n1:1")
		cfg.ServesHTTPS, cfg.Hosts = true, []string{"till"}
		e1 := w.node("e1", "east", cfg)
		var traffic atomic.Int64
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			c, err := e1.host.Dial(ctx, address)
			return meteredConn{c, &traffic}, err
		}
		k := w.restart(cfg)
		e1.cfg.Keeper = k
		near, far, err := w.connect(e1, n1, "n1:1")
		w.must(err)
		go k.Run(w.Context())
		w.pass(5*day + time.Hour)
		if left, daily := time.Until(k.State().Expires), traffic.Load()/5; left < 29*day || daily > 10_000 {
			w.Errorf("%v are left, at a cost of %d bytes a day", left, daily)
		}
		e1.Recheck()
		n1.Recheck()
		_, err = near.Write([]byte{1})
		w.must(err)
		_, err = io.ReadFull(far, make([]byte, 1))
		w.must(err)
		if s := n1.keeper.State(); !s.DefaultLifetime || !s.IssuesForHTTPS {
			w.Errorf("the issuer reports %+v", s)
		}
		w.must(n1.Close())
		if w.pass(2 * day); k.State().Problem != "" {
			w.Errorf("a failed early renewal is reported: %s", k.State().Problem)
		}
	})
}
