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

// Library is a client library that carries the load in place of this package's own connections. Its
// methods are called concurrently, and must not retain keys or values after they return.
type Library interface {
	Put(ctx context.Context, key string, value []byte) error
	// Get reads a key with the consistency that op specifies.
	Get(ctx context.Context, op Op, key string) error
}

// ErrOutcomeUnknown is wrapped by the error of a failed write that may still have been applied.
var ErrOutcomeUnknown = errors.New("outcome unknown")

// doer executes the requests of one connection.
type doer interface {
	do(ctx context.Context, r *request, timeout time.Duration) outcome
	// lost reports whether the connection has to be dialed again.
	lost() bool
	close()
}

// doer returns the doer for the i-th connection.
func (r *run) doer(i int) doer {
	if r.cfg.Library != nil {
		return caller{r.cfg.Library}
	}
	return r.peer(i)
}

// caller is a doer that sends requests through a Library.
type caller struct{ library Library }

func (c caller) do(ctx context.Context, r *request, timeout time.Duration) outcome {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var err error
	if key := string(r.keys[0]); r.op == Put {
		err = c.library.Put(ctx, key, r.values[0])
	} else {
		err = c.library.Get(ctx, r.op, key)
	}
	if err != nil {
		return outcome{failure: err.Error(), unknown: r.op.writes() && (errors.Is(err, ErrOutcomeUnknown) || ctx.Err() != nil)}
	}
	return outcome{}
}

func (caller) lost() bool { return false }
func (caller) close()     {}

// RunIn is like Run, but runs the benchmark in another program, so that this binary need not link
// that program's client library. The program reads cfg from stdin and writes the result to stdout,
// both as JSON.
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
