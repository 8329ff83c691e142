package benchmarks

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// An action is the part of a row that runs.
type action struct {
	via            string
	setup, cleanup string // shell scripts that are not measured
	atEdge         bool   // the client uses the edge, and the traffic is that of its uplink
	// run calls trial.begin, does the work, and returns the CPU time and the memory of the client.
	run func(*trial) (time.Duration, int64)
}

// after returns a with a setup, whose commands must all succeed.
func (a action) after(lines ...string) action {
	a.setup = strings.Join(lines, " && ")
	return a
}

// undoneBy returns a with a cleanup, for what would disturb later rows.
func (a action) undoneBy(lines ...string) action {
	a.cleanup = strings.Join(lines, " && ")
	return a
}

func (a action) onEdge() action {
	a.via, a.atEdge = a.via+" at an edge", true
	return a
}

// A trial is one run of an action on one stage.
type trial struct {
	*stage
	t     *testing.T
	ctx   context.Context
	dir   string
	vars  map[string]string
	proxy *countingProxy
	began cost
}

// measure runs a once, in an empty directory and with an unused prefix.
func (s *stage) measure(t *testing.T, a action) cost {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	s.trials++
	r := &trial{stage: s, t: t, ctx: ctx, dir: filepath.Join(s.Dir, "trial"), vars: maps.Clone(s.vars), proxy: s.api}
	r.must(os.Mkdir(r.dir, 0o700))
	defer os.RemoveAll(r.dir)
	r.vars["N"] = fmt.Sprint("trial-", s.trials)
	r.vars["T"] = r.vars["N"] + "/"
	if a.atEdge {
		r.vars["T"] = "shop/" + r.vars["T"]
	}
	defer func() {
		_, err := s.admin.DeleteTree(client.AllowEffects(ctx, command.EffectBreakLock), r.vars["T"])
		r.must(err)
	}()
	r.runScript(a.setup)
	defer r.runScript(a.cleanup)
	if a.atEdge {
		r.proxy, r.vars["HOLDFAST_HTTP_ADDR"], r.vars["URL"] = s.uplink, r.vars["EDGE"], "http://"+r.vars["EDGE"]
	}

	var c cost
	c.clientCPU, c.clientMemory = a.run(r)
	c.bytes, c.trips = r.proxy.counts()
	c.bytes, c.trips, c.nodeCPU = c.bytes-r.began.bytes, c.trips-r.began.trips, r.awaitIdleNodes()-r.began.nodeCPU
	for _, n := range s.Nodes {
		c.nodeMemory = max(c.nodeMemory, peakMemory(n.Proc.Pid))
	}
	return c
}

// begin starts the measurement of the nodes and the traffic.
func (r *trial) begin() {
	r.began.nodeCPU = r.awaitIdleNodes()
	r.began.bytes, r.began.trips = r.proxy.counts()
	for _, n := range r.Nodes {
		r.must(resetPeakMemory(n.Proc.Pid))
	}
}

func (r *trial) awaitIdleNodes() time.Duration {
	return r.awaitIdle(r.Nodes[0].Proc.Pid, r.Nodes[1].Proc.Pid)
}

// awaitIdle waits until the processes have finished their background work, and returns their CPU time.
func (r *trial) awaitIdle(pids ...int) (used time.Duration) {
	for before := -time.Hour; ; before = used {
		used = 0
		for _, pid := range pids {
			used += cpuClock(r.t, pid)
		}
		if used-before < 2*time.Millisecond {
			return used
		}
		r.pause(25 * time.Millisecond)
	}
}

func (r *trial) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
		r.t.Fatal("the row has timed out")
	}
}

func (r *trial) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *trial) expand(text string) string {
	return os.Expand(text, func(name string) string { return r.vars[name] })
}

func (r *trial) shell(script string) *exec.Cmd {
	cmd := exec.CommandContext(r.ctx, "sh", "-c", script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = r.dir, os.Environ(), harness.DieWithParent()
	for name, value := range r.vars {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return cmd
}

func (r *trial) runScript(script string) {
	if script == "" {
		return
	}
	if out, err := r.shell(script).CombinedOutput(); err != nil {
		r.t.Fatalf("%s: %v\n%.1000s", script, err, out)
	}
}

// start starts a command with its output in the file out. The channel yields the result.
func (r *trial) start(line string) (*exec.Cmd, <-chan error) {
	cmd, ended := r.shell("exec >out 2>&1; exec "+line), make(chan error, 1)
	r.must(harness.Spawn(cmd.Start))
	go func() {
		err := cmd.Wait()
		if err != nil {
			err = fmt.Errorf("%s: %w\n%.1000s", line, err, harness.LastLines(filepath.Join(r.dir, "out"), 5))
		}
		ended <- err
	}()
	return cmd, ended
}

// program runs one command, which must succeed.
func program(via, line string) action {
	return action{via: via, run: func(r *trial) (_ time.Duration, memory int64) {
		r.begin()
		cmd, ended := r.start(line)
		for tick := time.Tick(2 * time.Millisecond); ; memory = max(memory, peakMemory(cmd.Process.Pid)) {
			select {
			case <-tick:
			case err := <-ended:
				r.must(err)
				return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), memory
			}
		}
	}}
}

func viaCLI(args string) action { return program("CLI", "holdfast "+args) }

// viaHTTP sends a request with curl. The body is given as for --data-binary, in double quotes.
func viaHTTP(method, path, body string) action { return program("HTTP", curl(method, path, body)) }

func curl(method, path, body string) string {
	line := `curl -sS --fail-with-body -H Expect: -H "X-Consul-Token: $HOLDFAST_TOKEN" -X ` + method + ` "$URL` + path + `"`
	if body != "" {
		line += ` --data-binary "` + strings.ReplaceAll(body, `"`, `\"`) + `"`
	}
	return line
}

// viaGo calls a new Go client. Its memory is the amount allocated, and its CPU time includes the proxy's.
func viaGo(call func(r *trial, c *client.Client) error) action {
	return action{via: "Go", run: func(r *trial) (time.Duration, int64) {
		c := r.dial(r.t, r.vars["HOLDFAST_HTTP_ADDR"])
		runtime.GC()
		r.begin()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		began := cpuClock(r.t, os.Getpid())
		r.must(call(r, c))
		used := cpuClock(r.t, os.Getpid()) - began
		runtime.ReadMemStats(&after)
		return used, int64(after.TotalAlloc - before.TotalAlloc)
	}}
}

// A memoryMeasure derives a running command's memory from its size before a change, and its peak afterwards.
type memoryMeasure func(before, peak int64) int64

// extraMemory suits a fixed job. For one that grows, it would show mainly when the garbage collector has run.
func extraMemory(before, peak int64) int64 { return peak - before }
func allMemory(_, peak int64) int64        { return peak }

// following measures how a running command delivers a change of the key ${T}probe to a file. $T has all keys.
func following(args, file string, memory memoryMeasure) action {
	return action{via: "CLI", run: func(r *trial) (time.Duration, int64) {
		r.must(r.importUnder(r.admin, r.vars["T"]))
		put := func(value string) {
			_, _, err := r.admin.Put(r.ctx, r.vars["T"]+"probe", []byte(value))
			r.must(err)
		}
		put("first-version")
		cmd, ended := r.start("holdfast " + args)
		defer cmd.Process.Kill()
		await := func(value string) time.Duration {
			for ; ; r.pause(20 * time.Millisecond) {
				if b, _ := os.ReadFile(filepath.Join(r.dir, file)); strings.Contains(string(b), value) {
					return r.awaitIdle(cmd.Process.Pid)
				}
				if len(ended) > 0 {
					r.t.Fatalf("the command has ended: %v", <-ended)
				}
			}
		}
		await("first-version")
		put("second-version") // The first pass may go on after the file has appeared.
		began := await("second-version")
		r.must(resetPeakMemory(cmd.Process.Pid))
		resident := peakMemory(cmd.Process.Pid)
		r.begin()
		put("third-version")
		return await("third-version") - began, memory(resident, peakMemory(cmd.Process.Pid))
	}}
}
