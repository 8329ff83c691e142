package client

import (
	"cmp"
	"context"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

type (
	reasonKey  struct{}
	purposeKey struct{}
)

// WithPurpose returns a context whose writes record p, if they also have a reason. It is meant for the commands of Holdfast.
func WithPurpose(ctx context.Context, p command.Purpose) context.Context {
	return context.WithValue(ctx, purposeKey{}, p)
}

// AddReason returns a context whose writes record note after [Config.Reason], which is shortened if both do not fit.
func AddReason(ctx context.Context, note string) context.Context {
	return context.WithValue(ctx, reasonKey{}, note)
}

func (c *Client) reasonIn(ctx context.Context) string {
	note, _ := ctx.Value(reasonKey{}).(string)
	room := command.MaxReason - len(", ") - len(note)
	if note == "" || c.reason == "" || room <= 0 {
		return cmp.Or(note, c.reason)
	}
	return strings.ToValidUTF8(c.reason[:min(len(c.reason), room)], "") + ", " + note
}
