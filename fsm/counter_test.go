package fsm

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func incrOf(key string, delta int64) command.TxnOp {
	return command.TxnOp{Verb: command.VerbIncr, Key: key, Incr: command.NewIncrement(delta, nil, nil)}
}

// The reasons are replicated state, so this test must not be updated to follow a change of wording.
func TestIncrement_AddsOrSaysWhyNot(t *testing.T) {
	const failed = `failed to increment key "k", `
	m := newMachine(t)
	for _, c := range []struct {
		value string
		inc   command.Increment
		want  string
		err   error
	}{
		{"41", command.Increment{Delta: 1, Max: 42}, "42", nil},
		{" 0042\r\n", command.Increment{Delta: -50, Min: -8}, "-8", nil},
		{"41", command.Increment{Delta: 2, Max: 42}, failed + "41+2 is above the maximum of 42", command.ErrOutOfBounds},
		{"0", command.Increment{Delta: -1, Max: 9}, failed + "0-1 is below the minimum of 0", command.ErrOutOfBounds},
		{"1", *command.NewIncrement(math.MaxInt64, nil, nil), failed + "1+9223372036854775807 overflows a 64-bit integer", command.ErrOutOfBounds},
		{"-1", *command.NewIncrement(math.MinInt64, nil, nil), failed + "-1-9223372036854775808 overflows a 64-bit integer", command.ErrOutOfBounds},
		{"", command.Increment{}, failed + "value is not a 64-bit decimal integer", command.ErrNotANumber},
		{"1.0", command.Increment{}, failed + "value is not a 64-bit decimal integer", command.ErrNotANumber},
		{"9223372036854775808", command.Increment{}, failed + "value is not a 64-bit decimal integer", command.ErrNotANumber},
	} {
		m.must(putOf("k", c.value, 7))
		res, stored := m.do(txnOf(command.TxnOp{Verb: command.VerbIncr, Key: "k", Incr: &c.inc})), c.want
		if c.err != nil {
			stored = c.value
			if res.OK || res.Txn.Errors[0].What != c.want || !errors.Is(res.Txn.Errors[0].Err(), c.err) {
				t.Errorf("%q: got %s, want %s", c.value, formatResult(res.Txn), c.want)
			}
		} else if !res.OK || string(res.Txn.Records[0].Value) != c.want {
			t.Errorf("%q: got %s, want %s", c.value, formatResult(res.Txn), c.want)
		}
		if rec := m.record("k"); string(rec.Value) != stored || rec.Flags != 7 {
			t.Errorf("%q: the key is now %+v", c.value, rec)
		}
	}
	if got, want := formatResult(m.do(txnOf(renewOf("k", 0))).Txn), `0: failed to renew key "k", it has no TTL`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOnce_RepeatsTheResultsOfIncrementsAndRenewals(t *testing.T) {
	const long = "a value that is longer than any counter"
	m := newMachine(t)
	m.must(putOf("text", long, 0))
	get := func(key string) command.TxnOp { return command.TxnOp{Verb: command.VerbGet, Key: key} }
	c := onceOf("id", txnOf(incrOf("n", 5), get("n"), incrOf("n", 5), renewOf("text", time.Minute), get("text")))
	const want = "n=5@2, n=5@2, n=10@2, text=-@2, text=" + long + "@2"
	for range 2 {
		if res := m.must(c).Txn; formatResult(res) != want || res.Records[3].TTL != time.Minute {
			t.Errorf("got %s, want %s", formatResult(res), want)
		}
		m.must(txnOf(incrOf("n", 1)))
	}
	if got := string(m.record("n").Value); got != "12" {
		t.Errorf("the counter is %s, want 12", got)
	}
}
