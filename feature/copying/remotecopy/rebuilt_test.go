package remotecopy

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// runBriefly runs the mirror "m" for a minute of simulated time.
func runBriefly(t *testing.T, from, to *Cluster) (note string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	m := &Mirror{ID: "m", From: from, To: to, Retry: forever, Counter: &Counter{}}
	err = m.Run(ctx)
	_, note = m.Status()
	return note, err
}

func TestMirror_KeepsTheNewerCopyIfSourceLostKeys(t *testing.T) {
	const newer = "a=2 b=2 c=2"
	for _, c := range []struct {
		name, history, want string
		interrupted         bool
	}{
		{name: "at a lower revision", want: newer},
		{name: "past its old revision", history: "a=0 a=1 a=3", want: newer},
		{name: "after an interrupted resync", history: "a=1", want: newer, interrupted: true},
		{name: "with most keys", history: "a=1 b=1", want: newer},
		{name: "with all keys", history: "a=1 b=1 c=1", want: "a=1 b=1 c=1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			source, reverted, target := newNode(t, "a"), newNode(t, "a"), newNode(t, "b")
			source.put(newer)
			for pair := range strings.FieldsSeq(c.history) {
				reverted.put(pair)
			}
			must(t, Establish(t.Context(), command.Mirror{ID: "m"}, source.under(""), target.under(""), false))
			_, _ = runBriefly(t, source.under(""), target.under(""))
			if c.interrupted {
				_, _ = runBriefly(t, &Cluster{Call: func(ctx context.Context, r *Request) (*Reply, error) {
					if r.Snapshot != nil {
						return nil, command.ErrInvalidJob
					}
					return reverted.under("").Call(ctx, r)
				}}, target.under(""))
			}
			for run := range 2 { // resuming the job does not change the outcome
				note, err := runBriefly(t, reverted.under(""), target.under(""))
				if errors.Is(err, command.ErrInvalidJob) != (c.want == newer) || (run == 0 && c.want != newer && !strings.Contains(note, "--rev")) {
					t.Errorf("%s: the mirror ended with %v and the note %q", c.name, err, note)
				}
				target.want(c.want)
			}
		})
	}
}
