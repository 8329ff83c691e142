package fault

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeKeys holds the canaries of a fakeTarget. Its nodes have every write from before the links were cut.
type fakeKeys struct {
	values    map[string]string
	lastWrite time.Time
	// cutOff, if set, changes the result of each read while the links are cut.
	cutOff func(Reading) (Reading, error)
}

func (p *fakeTarget) WriteCanary(ctx context.Context, key, value string) error {
	if p.keys.values == nil {
		p.keys.values = map[string]string{}
	}
	if len(p.blocked) == 0 {
		p.keys.values[key], p.keys.lastWrite = value, time.Now()
	}
	return p.call(ctx, "write")
}

func (p *fakeTarget) ReadCanary(_ context.Context, name, key string) (Reading, error) {
	r := Reading{Value: p.keys.values[key], FreshAsOf: p.keys.lastWrite}
	switch {
	case p.down[name]:
		return r, errors.New("connection refused")
	case len(p.blocked) > 0 && p.keys.cutOff != nil:
		return p.keys.cutOff(r)
	}
	return r, nil
}

func (p *fakeTarget) InSync(context.Context, string) bool { return true }

func TestBlackout_ReportsNodeThatServesWrongly(t *testing.T) {
	for want, cutOff := range map[string]func(Reading) (Reading, error){
		"does not serve":     func(r Reading) (Reading, error) { return r, errors.New("not ready") },
		"although it had":    func(r Reading) (Reading, error) { return Reading{Value: "other"}, nil },
		"claims to be fresh": func(r Reading) (Reading, error) { return Reading{r.Value, time.Now()}, nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			p, f := newFakeTarget(t, cluster(3)), blackoutFaults[0]
			p.keys.cutOff = cutOff
			if r := (Step{Fault: f, For: f.MinDuration}).act(t.Context(), p); r.Err == nil || !strings.Contains(r.Err.Error(), want) {
				t.Errorf("got %v, want an error with %q", r.Err, want)
			}
		})
	}
}
