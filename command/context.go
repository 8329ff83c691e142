package command

import "context"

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
