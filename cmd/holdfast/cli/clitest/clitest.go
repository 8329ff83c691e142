// Package clitest is the harness for the tests of holdfast's commands. It runs command lines in the test
// process, against real nodes or fake ones.
//
// A package that uses it calls Main from the TestMain of its external test package. The harness does not
// import package cli itself, so tests inside a command's package can use it too. Many helpers set
// environment variables, so the tests of one package run serially.
package clitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/devcluster"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// FakeAgents names the variable that makes this test binary act as holdfast, with fakeAgent in
// place of real nodes.
const FakeAgents = "TEST_FAKE_AGENTS"

// Subprocesses maps environment variables to functions. If one of the variables is set, this test
// binary calls the function with its value instead of running tests.
var Subprocesses = map[string]func(value string) error{}

// fakeAgent serves the endpoints that the dev command polls. A file named "leader" next to the data
// directories names the leader, which defaults to n1. A file named "<node>.fails" makes that node
// fail at startup.
func fakeAgent(ctx context.Context, cfg agentcmd.Config) error {
	beside := filepath.Dir(cfg.DataDir)
	if b, err := os.ReadFile(filepath.Join(beside, cfg.Node+".fails")); err == nil {
		return errors.New(string(b))
	}
	var cut atomic.Bool
	fault, err := devcluster.ServeFaultSwitch(cfg.FaultSwitch, func(tokens []string) { cut.Store(slices.Contains(tokens, cfg.Site)) })
	if err != nil {
		return err
	}
	defer func() { _ = fault.Close() }()
	l, err := net.Listen("tcp", cfg.HTTP)
	if err != nil {
		return err
	}
	status := func() command.ReplicaStatus {
		s := command.ReplicaStatus{Running: true, Mode: string(cfg.Role), Status: command.ReplicaCaughtUp}
		if cut.Load() {
			s.Status = command.ReplicaCutOff
		}
		leader := "n1"
		if b, err := os.ReadFile(filepath.Join(beside, "leader")); err == nil {
			leader = string(b)
		}
		if leader == cfg.Node {
			s.Mode = "leader"
		}
		return s
	}
	srv := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/replica/status":
			_ = json.NewEncoder(w).Encode(status())
		case "/readyz":
			_, _ = io.WriteString(w, "ready\n")
		}
	})}
	go func() { _ = srv.Serve(l) }()
	<-ctx.Done()
	_, _ = fmt.Fprintln(os.Stderr, "stopped:", context.Cause(ctx))
	return srv.Close()
}

// Eventually polls ok until it returns true, and fails the test after 20 seconds.
func Eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.After(20 * time.Second)
	for !ok() {
		select {
		case <-deadline:
			t.Fatalf("waited in vain until %s", what)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// Program is the type of cli.Execute.
type Program func(ctx context.Context, args []string, in io.Reader, out, errs io.Writer, run agentcmd.Runner) int

// Execute runs one command line. It is set by Main.
var Execute Program

// Main runs the tests of a package against program, or acts as one of their subprocesses.
func Main(m interface{ Run() int }, program Program) {
	Execute = program
	if os.Args[0] == proctree.WatchdogName {
		os.Exit(proctree.RunWatchdog())
	}
	cliutil.Version = "0.0.0-test"
	if os.Getenv(FakeAgents) != "" {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		os.Exit(Execute(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, fakeAgent))
	}
	for name, act := range Subprocesses {
		if value := os.Getenv(name); value != "" {
			if err := act(value); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			os.Exit(0)
		}
	}
	// Keep the developer's own settings out of the tests, except the seed of their random choices.
	for _, e := range os.Environ() {
		if name, _, _ := strings.Cut(e, "="); strings.HasPrefix(name, cliutil.EnvPrefix+"_") && name != seed.Variable {
			_ = os.Unsetenv(name)
		}
	}
	state, err := os.MkdirTemp("", "holdfast-state-") // or kv pull would write to the home directory
	if err != nil {
		panic(err)
	}
	_ = os.Setenv("STATE_DIRECTORY", state)
	status := m.Run()
	_ = os.RemoveAll(state)
	os.Exit(status)
}
