package devcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewBenchCommand returns the command "holdfast bench".
func NewBenchCommand() *cobra.Command {
	var (
		conn      cliutil.Conn
		cfg       = bench.Config{KeepOtherData: true}
		mix       string
		library   bool
		valueSize cliutil.ByteSize = 256
	)
	target, distribution, watchBy := string(bench.Holdfast), string(bench.Uniform), ""
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure a cluster's throughput and latency",
		Long: `Generate load and report throughput and latency. Connections are spread over all
addresses in --http-addr, and do not fail over. The benchmark's keys are --prefix
followed by ten digits. It does not start if they hold other data, and leaves
them in place afterwards. "holdfast kv delete --recurse bench/000" removes them.

Without --rate, each connection sends a request as soon as the previous one
completes (a closed loop). This measures peak throughput but hides stalls. On
Linux the loop runs as SCHED_BATCH, so that it does not preempt nodes on the
same machine.

With --rate, requests follow a fixed schedule and latency counts from the
scheduled time, so a stall affects every request that was due during it. Use a
rate well below the peak to measure latency. Failed requests are not included in
latencies. OUTCOME UNKNOWN counts writes that may have been committed.

--mix sets the weight of each request type: put, get (a read in the default
mode), stale, consistent, and txn (a transaction that sets --txn-ops keys).
Every write has a different value. With --distribution zipf, the most popular of
10,000 keys gets a tenth of all requests.

With --client, --mix also accepts list (a consistent read of all keys with their
values), keys (the same without values), replay (a watch that reads the last
--keys changes), delete (a put and then a delete), ttl (a put with a TTL of an
hour), lock (acquire and release the lock on a key; with --keys 1, all
connections contend for one lock), own-lock (each connection has its own), and
acquire (the same with Consul's acquire and release, and a session that is reused).

With --watchers, the "watch" row shows the delay between a write's
acknowledgement and its notification, or 0 if the notification came first.
Blocking queries see only the last of several changes. With --watch-by client or
clients, each watcher receives the changes of all keys, through the shared Go
client or its own. With prefixes, each watches one key as a prefix through the
shared client. The measurement then lasts until all of them have every write.

Every voter spends CPU time on a write, so list them all in --cpu-of. CPU time
is read from the metric process_cpu_seconds_total, or else from the local
process that listens on the port.

--target runs the same load against the HTTP API of Consul, etcd or rqlite. With
--client, all requests share one Go client, like the goroutines of an
application. For etcd this is its gRPC client, which needs the helper
peers/etcdclient next to the holdfast binary; "make peers" builds it.`,
		Example: `  # Measure peak write throughput
  holdfast bench --mix put --duration 30s

  # Measure latency at a fixed rate
  holdfast bench --mix put=10,get=90 --rate 2000`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			flags := cmd.Flags()
			if flags.Changed("count") && flags.Changed("duration") {
				return problem.New("remove one of them", "--count and --duration cannot be used together")
			}
			if flags.Changed("count") && cfg.Count == 0 {
				return problem.New("use 1 or more", "--count must be positive")
			}
			if flags.Changed("rate") && cfg.Rate == 0 {
				return problem.New("specify requests per second, or omit it to run as fast as possible", "--rate must be positive")
			}
			if !slices.Contains(bench.Targets(), target) {
				return unknownName("--target", target, bench.Targets())
			}
			if !slices.Contains(bench.Distributions(), distribution) {
				return unknownName("--distribution", distribution, bench.Distributions())
			}

			var err error
			if cfg.Mix, err = parseMix(mix); err != nil {
				return err
			}
			cfg.Target, cfg.Distribution, cfg.WatchBy = bench.Target(target), bench.Distribution(distribution), bench.WatchBy(watchBy)
			if !flags.Changed("http-addr") {
				conn.Addresses = []string{cfg.Target.DefaultAddress()}
			}
			if cfg.TLS, cfg.Addresses, err = conn.Secure(); err != nil {
				return err
			}

			cfg.Token, cfg.ValueSize = conn.Token, int(valueSize)
			if conn.AuthMethod != "" || conn.BearerTokenFile != "" {
				if cfg.Token, err = conn.SecretOrLogin(); err != nil {
					return err
				}
			}
			if cfg.Target == bench.Holdfast && cfg.Token != "" {
				if cfg.Token, err = secretWithSite(cmd.Context(), conn, cfg.Token); err != nil {
					return err
				}
				leaveOutRemoteSites(cmd, conn, &cfg)
			}

			if w := cmd.ErrOrStderr(); cliutil.IsTerminal(w) {
				cfg.Progress = func(m bench.Progress) { _, _ = fmt.Fprintln(w, progressLine(m)) }
			}
			var res *bench.Result
			if library {
				res, err = benchByClient(cmd.Context(), &conn, cfg)
			} else {
				res, err = bench.Run(cmd.Context(), cfg)
			}
			if err != nil {
				return err
			}

			err = cliutil.Report(cmd, conn.JSON, res, func(w io.Writer) error { return printBench(w, res) })
			if err == nil && !slices.ContainsFunc(res.Operations, func(o bench.Operation) bool { return o.Count > 0 }) && !res.Interrupted {
				err = problem.New("see the errors above", "no request succeeded")
			}
			return err
		},
	}

	conn.Add(cmd)
	fs := cmd.Flags()
	fs.StringVar(&target, "target", target, "type of store to benchmark: "+strings.Join(bench.Targets(), ", "))
	fs.StringVar(&mix, "mix", "put", "request types and weights, such as put=10,get=90; the types are "+strings.Join(bench.OpNames(), ", "))
	fs.BoolVar(&library, "client", false, "send all requests through one Go client")
	fs.IntVar(&cfg.TxnOps, "txn-ops", 4, "number of keys that each transaction sets")
	fs.IntVar(&cfg.Connections, "connections", 64, "number of connections, each with one request in flight")
	fs.Float64Var(&cfg.Rate, "rate", 0, "total requests per second, on a fixed schedule (default: as fast as possible)")
	fs.DurationVar(&cfg.Duration, "duration", 10*time.Second, "duration of the measurement")
	fs.IntVar(&cfg.Count, "count", 0, "number of requests to measure, instead of --duration")
	fs.DurationVar(&cfg.WarmUp, "warm-up", time.Second, "duration of the load before the measurement starts")
	fs.IntVar(&cfg.Keys, "keys", 10_000, "number of distinct keys")
	fs.StringVar(&cfg.Prefix, "prefix", "bench/", "prefix of the benchmark's keys")
	fs.StringVar(&distribution, "distribution", distribution, "distribution of requests over keys: "+strings.Join(bench.Distributions(), ", "))
	fs.Var(&valueSize, "value-size", "size of each value")
	fs.BoolVar(&cfg.Fill, "fill", true, "write every key once before the load begins")
	fs.Uint64Var(&cfg.Seed, "seed", 1, "random seed that determines each connection's requests")
	fs.DurationVar(&cfg.Timeout, "timeout", 10*time.Second, "timeout for each request")
	fs.IntVar(&cfg.Watchers, "watchers", 0, "number of watchers; each watches one key, starting with the most popular, unless --watch-by is client or clients")
	fs.StringVar(&watchBy, "watch-by", "", "watch method: stream, query, client, clients or prefixes (default: stream if the target supports it)")
	fs.StringSliceVar(&cfg.CPUOf, "cpu-of", nil, "addresses of the servers whose CPU time is measured (default: --http-addr)")
	return cmd
}

func unknownName(flag, got string, known []string) error {
	return problem.New(cliutil.DidYouMean(got, known, "", "use one of "+strings.Join(known, ", ")), "%s %q is unknown", flag, got)
}

// parseMix parses --mix, a list of request types with weights. The default weight is 1.
func parseMix(text string) (bench.Mix, error) {
	mix := bench.Mix{}
	for part := range strings.SplitSeq(text, ",") {
		name, weight, weighed := strings.Cut(strings.TrimSpace(part), "=")
		op, known := bench.OpNamed(name)
		if !known {
			return nil, unknownName("--mix: request type", name, bench.OpNames())
		}
		if _, twice := mix[op]; twice {
			return nil, problem.New("specify each request type once", "--mix names %s twice", name)
		}
		mix[op] = 1
		if weighed {
			n, err := strconv.ParseUint(weight, 10, 16)
			if err != nil {
				return nil, problem.New("use a whole number from 0 to 65535, as in put=10,get=90", "--mix: invalid weight %q for %s", weight, name)
			}
			mix[op] = int(n)
		}
	}
	return mix, nil
}

// progressLine formats the progress of a running benchmark.
func progressLine(m bench.Progress) string {
	line := fmt.Sprintf("%4.0fs  %9s/s  p50 %s ms  p99 %s ms", m.Elapsed.Seconds(), units.Count(uint64(m.PerSecond)),
		latency(m.P50.Seconds()*1000), latency(m.P99.Seconds()*1000))
	if m.Errors > 0 {
		line += "  " + units.Plural(uint64(m.Errors), "error")
	}
	if m.WarmingUp {
		line += "  (warm-up)"
	}
	return line
}

// latency formats milliseconds with three significant digits.
func latency(ms float64) string {
	switch {
	case ms < 9.995:
		return fmt.Sprintf("%.2f", ms)
	case ms < 99.95:
		return fmt.Sprintf("%.1f", ms)
	default:
		return fmt.Sprintf("%.0f", ms)
	}
}

// printBench prints a benchmark result as text.
func printBench(out io.Writer, res *bench.Result) error {
	w := bufio.NewWriter(out) // keeps the first write error for Flush
	loop := "closed loop"
	if res.Rate > 0 {
		loop = fmt.Sprintf("%g requests scheduled per second", res.Rate)
	}
	interrupted := ""
	if res.Interrupted {
		interrupted = " (interrupted)"
	}
	fmt.Fprintf(w, "%s at %s\n%s, %s, %.1fs measured%s; %s (%s), values of %s, seed %d\n\n",
		res.Target, strings.Join(res.Addresses, ", "), units.Plural(res.Connections, "connection"), loop, res.Seconds, interrupted,
		units.Plural(res.Keys, "key"), res.Distribution, units.Bytes(uint64(res.ValueSize)), res.Seed)

	rows := [][]string{{"REQUEST", "PER SECOND", "COUNT", "MEAN MS", "P50", "P90", "P99", "P99.9", "MAX", "ERRORS", "OUTCOME UNKNOWN"}}
	troubles := [][]string{{"REQUEST", "ERROR", "COUNT"}}
	for _, o := range res.Operations {
		var failed int64
		for _, trouble := range slices.Sorted(maps.Keys(o.Errors)) {
			failed += o.Errors[trouble]
			if o.Name != bench.AllRow {
				troubles = append(troubles, []string{o.Name, trouble, units.Count(uint64(o.Errors[trouble]))})
			}
		}
		ms := o.Milliseconds
		rows = append(rows, []string{
			o.Name, units.Count(uint64(o.PerSecond)), units.Count(uint64(o.Count)),
			latency(ms.Mean), latency(ms.P50), latency(ms.P90), latency(ms.P99), latency(ms.P999), latency(ms.Max),
			units.Count(uint64(failed)), units.Count(uint64(o.OutcomeUnknown)),
		})
	}
	_ = display.FitTable(w, rows, 0, display.TerminalWidth(w))

	if len(troubles) > 1 {
		fmt.Fprintln(w)
		_ = cliutil.Table(w, troubles)
	}

	if res.Unsent > 0 {
		fmt.Fprintf(w, "\n%s could not be sent on schedule because all connections were busy; the latencies exclude them\n",
			units.Plural(uint64(res.Unsent), "request"))
	}
	fmt.Fprintf(w, "\nCPU time per request: %s, this client %s\n", cpuTime("servers", res.Server), cpuTime("", res.Client))
	return w.Flush()
}

// cpuTime formats the CPU time per request.
func cpuTime(whose string, c bench.CPU) string {
	text := "unknown"
	if c.MicrosecondsPerOperation != nil {
		text = fmt.Sprintf("%.1f µs", *c.MicrosecondsPerOperation)
	} else if len(c.Problems) > 0 {
		text += " (" + strings.Join(c.Problems, "; ") + ")"
	}
	return strings.TrimSpace(whose + " " + text)
}

// leaveOutRemoteSites removes the servers that must not get a management token, and names them.
func leaveOutRemoteSites(cmd *cobra.Command, conn cliutil.Conn, cfg *bench.Config) {
	conn.Token = cfg.Token
	home := conn.FindHome(cmd.Context(), 0)
	isWithheld := func(address string) bool {
		withheld := home.IsHomeSite() && home.Withholds(cmd.Context(), address) != nil
		if withheld {
			cliutil.Warner(cmd)(address + " is left out, because it is down or at a remote site, which gets no management token; " +
				"to measure such a site, use another token")
		}
		return withheld
	}
	cfg.Addresses = slices.DeleteFunc(cfg.Addresses, isWithheld)
	cfg.CPUOf = slices.DeleteFunc(cfg.CPUOf, isWithheld)
}

// secretWithSite appends the client's site to a secret whose token has {site} in its root prefix,
// because the load's requests have no other way to name it.
func secretWithSite(ctx context.Context, conn cliutil.Conn, secret string) (string, error) {
	conn.Token = secret
	c, err := conn.Open()
	if err != nil {
		return "", err
	}
	defer c.Close()
	t, meta, err := c.Token(ctx, "self", client.Stale())
	switch {
	case errors.Is(err, command.ErrForbidden):
		return "", err
	case t.PerSite && !strings.Contains(secret, "@"):
		return secret + "@" + meta.Site, nil
	}
	return secret, nil // the benchmark reports any other failure
}
