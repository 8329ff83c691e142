package transport

import (
	"context"
	"time"
)

// askAgain is for how long the connection may be silent on which a question waits, until it
// is put again.
const askAgain = 250 * time.Millisecond

// Ask is Call for a question that may be put twice. A connection may be stuck though its line
// works again: what was lost in a cut is repeated only after about as long as the cut has
// lasted. Then the question also goes out on a new connection, which takes the place of the
// silent one, and the first answer counts.
func (t *Transport) Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	c := t.caller(destination{id: to})
	l := c.live.Load()
	if l == nil {
		return t.Call(ctx, to, method, req)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first, answered := context.WithCancel(ctx)
	defer answered()
	type outcome struct {
		answer []byte
		err    error
	}
	second := make(chan outcome, 1)
	heard := l.heard.Load()
	again := time.AfterFunc(askAgain, func() {
		for now := l.heard.Load(); now != heard; now = l.heard.Load() {
			heard = now
			select {
			case <-time.After(askAgain):
			case <-first.Done():
				second <- outcome{err: first.Err()}
				return
			}
		}
		c.retire(l)
		var o outcome
		if o.answer, o.err = t.Call(ctx, to, method, req); o.err == nil {
			answered()
		}
		second <- o
	})
	answer, err := t.Call(first, to, method, req)
	if err == nil || again.Stop() {
		return answer, err
	}
	answered() // by an error: a second question counts only if it is on its way
	if o := <-second; o.err == nil {
		return o.answer, nil
	}
	return answer, err
}
