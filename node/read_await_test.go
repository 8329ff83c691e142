package node_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestWhoSharesAWaitForAnIndexEndsWithItsOwnContextOnly(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.prepare("e1", "east", command.RoleLearner, nil)
		gate := e.gated()
		e.start()
		e.waitJoined()
		c.write("k", "x")
		c.level()
		gate.close()
		c.write("k", "y")
		n := e.n.Load()
		p, err := n.ReadIndex(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		await := func() (<-chan error, context.CancelFunc) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			ended := make(chan error, 1)
			go func() { ended <- n.Await(ctx, p) }()
			synctest.Wait()
			return ended, cancel
		}
		first, endFirst := await()
		second, endSecond := await()
		third, endThird := await()
		defer endThird()

		endSecond()
		if err := <-second; !errors.Is(err, context.Canceled) {
			t.Errorf("one who joined, and gave up: %v", err)
		}
		endFirst()
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("the first, who gave up: %v", err)
		}
		select {
		case err := <-third:
			t.Fatalf("the one who is left ends before the index is applied: %v", err)
		case <-time.After(time.Second):
		}
		gate.open()
		if err := <-third; err != nil {
			t.Errorf("the one who is left: %v", err)
		}
	})
}
