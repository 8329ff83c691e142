package share

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestUrgency_FollowsTheMostUrgentOperation(t *testing.T) {
	plain := command.TxnOp{Verb: command.VerbSet, Key: "plain"}
	for want, op := range map[time.Duration]command.TxnOp{
		0:                   plain,
		2 * time.Second:     {Verb: command.VerbSet, Key: "heartbeat", TTL: 24 * time.Second},
		time.Second:         {Verb: command.VerbUnlock, Key: "lock"},
		command.MinTTL / 12: {Verb: command.VerbRenew, Key: "heartbeat"},
	} {
		if got, urgent := Urgency(&command.Txn{Ops: []command.TxnOp{plain, op, plain}}); got != want || urgent != (want > 0) {
			t.Errorf("%+v: got %v, %v; want %v", op, got, urgent, want)
		}
	}
}
