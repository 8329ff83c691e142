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
		var next agentConfig
		again := newRoot(func(_ context.Context, c agentConfig) error { next = c; return nil })
		again.SetArgs(args)
		again.SetIn(strings.NewReader(""))
		again.SetOut(io.Discard)
		again.SetErr(io.Discard)
		if err := again.ExecuteContext(ctx); err != nil {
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
