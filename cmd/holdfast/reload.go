package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"reflect"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/agent"
)

// argumentsKey is that of the command line in the context of a command.
type argumentsKey struct{}

// configPeriod is how often the file with settings is looked at.
const configPeriod = time.Second

// followSettings takes up who may talk to the node, and the level of its log, when the file with settings changes and
// at SIGUSR1 (SIGHUP stops a node). All other settings wait for the next start. It ends with ctx.
func followSettings(ctx context.Context, cfg agentConfig, live *atomic.Pointer[agent.Access], loggers *agent.Loggers) {
	log, reload := loggers.Node, make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGUSR1)
	defer signal.Stop(reload)
	args, _ := ctx.Value(argumentsKey{}).([]string)
	var seen fileStamp // the first look reads it again: it may have changed since it was read
	for {
		select {
		case <-time.After(configPeriod):
		case <-reload:
			log.Info("reading the settings again", "file", cfg.ConfigFile)
			seen = fileStamp{}
		case <-ctx.Done():
			return
		}
		now := stamp(cfg.ConfigFile)
		if now == seen {
			continue
		}
		seen = now
		next, _, err := readAgentConfig(ctx, args)
		if err != nil {
			log.Warn("the settings have changed and are wrong: those before stay in force", "error", err)
			continue
		}
		if access := next.Access; !reflect.DeepEqual(access, *live.Load()) {
			live.Store(&access)
			log.Info("who may talk to this node has changed")
		}
		if next.LogLevel != cfg.LogLevel {
			cfg.LogLevel = next.LogLevel
			loggers.SetLevel(cfg.LogLevel)
			log.Info("the level of the log has changed", "level", cfg.LogLevel)
		}
		next.Access = cfg.Access
		if !reflect.DeepEqual(next, cfg) {
			log.Warn("settings have changed that wait for the next start")
		}
	}
}

// readAgentConfig is what a node would run with if it were started now with these arguments.
func readAgentConfig(ctx context.Context, args []string) (cfg agentConfig, flags *pflag.FlagSet, err error) {
	root := newRoot(func(_ context.Context, c agentConfig) error { cfg = c; return nil })
	root.SetArgs(args)
	root.SetIn(strings.NewReader(""))
	root.SetOut(io.Discard)
	root.SetErr(io.Discard)
	cmd, err := root.ExecuteContextC(ctx)
	return cfg, cmd.Flags(), err
}

// fileStamp tells whether a file is as it was.
type fileStamp struct {
	at   time.Time
	size int64
}

func stamp(path string) fileStamp {
	info, err := os.Stat(path)
	if err != nil {
		return fileStamp{}
	}
	return fileStamp{info.ModTime(), info.Size()}
}
