package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"
)

// Library is a client library, through which the requests of all connections go instead of over
// connections of their own. Its methods are called concurrently; keys and values are theirs for the
// time of the call.
type Library interface {
	Put(ctx context.Context, key string, value []byte) error
	// Get reads a key in the way that an Op of reads asks for.
	Get(ctx context.Context, op Op, key string) error
}

// ErrOutcomeUnknown is in the error of a write that may have happened all the same.
var ErrOutcomeUnknown = errors.New("outcome unknown")

// doer carries out the requests of a connection.
type doer interface {
	do(ctx context.Context, r *request, timeout time.Duration) verdict
	// lost reports whether the connection has to be made anew.
	lost() bool
	close()
}

// doer is what carries out the requests of the i-th connection.
func (r *run) doer(i int) doer {
	if r.cfg.Library != nil {
		return caller{r.cfg.Library}
	}
	return r.peer(i)
}

// caller calls a library.
type caller struct{ library Library }

func (c caller) do(ctx context.Context, r *request, timeout time.Duration) verdict {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var err error
	if key := string(r.keys[0]); r.op == Put {
		err = c.library.Put(ctx, key, r.values[0])
	} else {
		err = c.library.Get(ctx, r.op, key)
	}
	if err != nil {
		return verdict{trouble: err.Error(), unknown: r.op.writes() && (errors.Is(err, ErrOutcomeUnknown) || ctx.Err() != nil)}
	}
	return verdict{}
}

func (caller) lost() bool { return false }
func (caller) close()     {}

// RunIn is Run in another program, which has a client library that this one is not to carry. The
// program gets cfg and prints the result, both as JSON.
func RunIn(program *exec.Cmd, cfg Config) (*Result, error) {
	load, err := json.Marshal(cfg)
	if err != nil {
		return nil, err
	}
	var complaint bytes.Buffer
	program.Stdin, program.Stderr = bytes.NewReader(load), &complaint
	out, err := program.Output()
	var res Result
	if err == nil {
		err = json.Unmarshal(out, &res)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", program.Path, err, bytes.TrimSpace(complaint.Bytes()))
	}
	return &res, nil
}
