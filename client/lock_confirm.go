package client

import (
	"context"
	"math"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// confirmAtLeader asks the leader whether the lock is still held. If neither result is true, that is unknown.
//
// A read cannot tell while the node is behind, for example while an edge downloads a large value. But every
// node passes a transaction with a write to the leader. This one checks the holder, and then fails on
// purpose, so that nothing is written. The position of its first error is the answer.
func (l *Lock) confirmAtLeader(timeout time.Duration) (held, lost bool) {
	ops := []TxnOp{{Verb: command.VerbCheckSession, Key: l.Key, Session: l.Session}}
	if l.modified != 0 { // Otherwise the key may have been released, and acquired again with this session.
		ops = append(ops, TxnOp{Verb: command.VerbCheckIndex, Key: l.Key, Index: l.modified})
	}
	checks := len(ops)
	r, err := txnRequest(append(ops,
		TxnOp{Verb: command.VerbCheckNotExists, Key: l.Key},
		TxnOp{Verb: command.VerbCAS, Key: l.Key, Index: math.MaxUint64},
	), write(nil))
	if err != nil {
		return false, false
	}
	r.write, r.follows, r.lockKey = false, true, l.Key // It has no effect, so it fails over like a read.
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	response, _, err := call[txnResponse](ctx, l.c, r)
	failures := response.result().Errors
	if err != nil || len(failures) == 0 {
		return false, false
	}
	return failures[0].OpIndex == checks, failures[0].OpIndex == 0
}
