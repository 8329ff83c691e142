package fault

import (
	"context"
	"time"
)

func (p *fakeTarget) StallNextLeader(ctx context.Context, _ time.Duration) error {
	return p.call(ctx, "stall")
}

func (p *fakeTarget) Propose(ctx context.Context, name string, _ int) error {
	return p.call(ctx, "propose", name)
}

func (p *fakeTarget) TrimLog(ctx context.Context, name string) error {
	return p.call(ctx, "trim", name)
}
