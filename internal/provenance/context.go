package provenance

import (
	"context"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// WithAuthor returns a context that attributes the writes proposed with it to the given author. If
// the author is nil, those writes have no author, even if ctx has one.
func WithAuthor(ctx context.Context, a *command.Author) context.Context {
	if a == nil {
		return context.WithValue(ctx, contextKey[command.Author]{}, nil)
	}
	return &valueContext[command.Author]{ctx, *a}
}

// AuthorIn returns the author that the context carries, or nil.
func AuthorIn(ctx context.Context) *command.Author { return valueIn[command.Author](ctx) }

// AuthorOf returns the encoded author that the context carries, or nil.
func AuthorOf(ctx context.Context) []byte { return AuthorIn(ctx).Encode() }

// WithGiveUp returns a context for a write whose client can go to another node. The write stops waiting for a leader
// once the flag is set. Unlike a cancellation, that never leaves its outcome unknown.
func WithGiveUp(ctx context.Context, flag *atomic.Bool) context.Context {
	return &valueContext[giveUp]{ctx, giveUp{flag}}
}

type giveUp struct{ flag *atomic.Bool }

// GivesUp reports whether the flag of WithGiveUp is set.
func GivesUp(ctx context.Context) bool {
	g := valueIn[giveUp](ctx)
	return g != nil && g.flag.Load()
}

// contextKey is the key under which a context holds a *T.
type contextKey[T any] struct{}

// valueContext is a context that carries a T. Unlike context.WithValue, it needs only one allocation
// for both the context and the value.
type valueContext[T any] struct {
	context.Context
	value T
}

// Value implements context.Context.
func (c *valueContext[T]) Value(key any) any {
	if _, ok := key.(contextKey[T]); ok {
		return &c.value
	}
	return c.Context.Value(key)
}

// valueIn returns the T that ctx carries, or nil.
func valueIn[T any](ctx context.Context) *T {
	v, _ := ctx.Value(contextKey[T]{}).(*T)
	return v
}
