package bench

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// sampleKeys is the number of existing keys whose values are checked before a benchmark writes.
const sampleKeys = 100

// checkExisting returns an error if the benchmark's keys hold values that no benchmark has written.
func (r *run) checkExisting(ctx context.Context, p *peer) error {
	writes := r.cfg.Fill
	for op, weight := range r.cfg.Mix {
		writes = writes || (weight > 0 && op.writes())
	}
	// All of the benchmark's keys begin with the prefix and the leading zeros of its last key.
	last := string(r.load.appendKey(nil, r.load.keys-1))
	prefix := last[:len(last)-len(strings.TrimLeft(last[len(r.cfg.Prefix):], "0"))]
	request := p.dialect.sample(prefix)
	if !r.cfg.KeepOtherData || !writes || request == nil {
		return nil
	}
	status, deadline := 0, time.Now().Add(r.cfg.Timeout)
	err := p.connect(ctx, deadline)
	if err == nil {
		defer p.close()
		status, err = p.conn.Do(request, deadline)
	}
	if err == nil && status != http.StatusOK && status != http.StatusNotFound {
		err = &responseError{describeFailure(status, p.conn.body)}
	}
	if err != nil {
		return problem.New("check that the server responds, and that the token may read --prefix",
			"cannot check that the benchmark's keys are unused: %s: %w", p.at.given, err)
	}
	body := p.conn.body
	// An empty value is null or omitted, so it shows as a key without a value.
	keys := bytes.Count(body, []byte(`"Key":`)) + bytes.Count(body, []byte(`"key":`))
	values := append(valuesIn(body, "Value"), valuesIn(body, "value")...)
	if len(values) < keys || slices.ContainsFunc(values, func(v []byte) bool { return !r.fromBenchmark(v) }) {
		return problem.New("use another --prefix, or delete those keys if you do not need them",
			"the benchmark would overwrite keys that begin with %q and hold other data", prefix)
	}
	return nil
}

// fromBenchmark reports whether a value looks like one of an earlier run, whose seed is not known. A
// long value must look like random filler, and a short one must have a mark that fits a likely seed.
func (r *run) fromBenchmark(value []byte) bool {
	const (
		long        = 96 // filler of this length has letters of both cases, except once in 10^19 values
		smallSeeds  = 16
		connections = 1 << 10
		requests    = 1 << 26
		upper       = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
		lower       = "abcdefghijklmnopqrstuvwxyz"
	)
	if len(bytes.Trim(value, upper+lower+"0123456789-_")) > 0 {
		return false
	}
	if len(value) >= long {
		return bytes.ContainsAny(value, upper) && bytes.ContainsAny(value, lower)
	}
	fits := func(seed uint64) bool {
		m, err := markOf(value, seed)
		return err == nil && m.count < requests && (m.conn == fillConnection || int(m.conn) < max(connections, r.cfg.Connections))
	}
	for seed := range uint64(smallSeeds) {
		if fits(seed) {
			return true
		}
	}
	return fits(r.cfg.Seed)
}
