package http

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

func TestBlockingQuery_OfALockAsksTheLeaderWhileTheReplicaIsStale(t *testing.T) {
	t.Run("Consul's client", func(t *testing.T) { monitorStaleLock(t, command.ConsulLockFlags, "") })
	t.Run("the Go client", func(t *testing.T) { monitorStaleLock(t, 0, "&session=holder") })
}

func monitorStaleLock(t *testing.T, flags uint64, query string) {
	for leader, want := range map[string]int{"confirms": 200, "denies": 500, "is silent": 500} {
		n := newFakeNode()
		n.apply(&command.Put{Key: "lock"})
		n.records["lock"] = command.Record{Key: "lock", Flags: flags, Session: "holder", ModifyRevision: 1}
		n.propose = func(ctx context.Context, _ command.Command) (command.Result, error) {
			if provenance.ProofOf(ctx).Secret != "secret" {
				t.Error("the leader does not get the token")
			}
			if leader == "is silent" {
				<-ctx.Done()
			}
			return command.Result{OK: leader == "confirms"}, ctx.Err()
		}
		inVirtualTime(t, n, func(t *testing.T, c net.Conn) {
			began, responses := time.Now(), bufio.NewReader(c)
			sleeps(t, func() { send(c, "GET /v1/kv/lock?consistent&token=secret&index=1&wait=1m"+query) })
			n.mu.Lock()
			n.info.Staleness, n.info.StalenessKnown = time.Minute, true
			n.read = func(_ context.Context, o command.ReadOptions) error {
				if o.Mode == command.ReadConsistent && !o.Confirmed {
					t.Errorf("the leader %s, and a read waits for the replica", leader)
				}
				return nil
			}
			n.mu.Unlock()
			first, _ := readResponse(t, responses, "GET")
			send(c, "GET /v1/kv/lock?consistent&token=secret"+query)
			retry, _ := readResponse(t, responses, "GET")
			if took := time.Since(began); first.StatusCode != want || retry.StatusCode != want || (took > 20*time.Second) != (want == 200) {
				t.Errorf("the leader %s: got %d and %d after %v", leader, first.StatusCode, retry.StatusCode, took)
			}
		})
	}
}

func TestConsistentRead_OfAConsulLockThatIsNotAppliedFailsAtOnce(t *testing.T) {
	n := newFakeNode()
	n.info.Staleness, n.info.StalenessKnown, n.behind = time.Minute, true, true
	n.propose = func(context.Context, command.Command) (command.Result, error) {
		return command.Result{OK: true, Revision: 1000}, nil
	}
	inVirtualTime(t, n, func(t *testing.T, c net.Conn) {
		responses := bufio.NewReader(c)
		send(c, fmt.Sprint("PUT /v1/kv/s/.lock?cas=0&flags=", uint64(command.ConsulSemaphoreFlags)))
		readResponse(t, responses, "PUT")
		send(c, "GET /v1/kv/s?recurse&consistent")
		if res, body := readResponse(t, responses, "GET"); res.StatusCode != 500 {
			t.Errorf("got %d %s", res.StatusCode, body)
		}
	})
}
