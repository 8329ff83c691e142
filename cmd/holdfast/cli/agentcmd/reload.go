package agentcmd

import (
	"context"
	"io"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// configPeriod is how often the configuration file is checked for changes.
const configPeriod = time.Second

// WatchConfig reloads the configuration when its file changes, on SIGUSR1, and on SIGHUP unless
// that stops the node. It applies the access rules and the log level, and stores each valid configuration
// in live, where a promoted learner finds its secret file. All other settings need a restart.
// It returns when ctx is cancelled.
func WatchConfig(ctx context.Context, cfg Config, live *atomic.Pointer[agent.Config], loggers *agent.Loggers) {
	log, reload := loggers.Node, make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGUSR1)
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(reload, syscall.SIGHUP)
	}
	defer signal.Stop(reload)

	args, _ := ctx.Value(cliutil.ArgsKey{}).([]string)
	// The zero value forces a first reload, because the file may have changed since startup.
	var seen fileStamp
	for {
		select {
		case <-time.After(configPeriod):
		case sig := <-reload:
			log.Info("reloading the configuration", "file", cfg.ConfigFile, "signal", sig)
			seen = fileStamp{}
		case <-ctx.Done():
			return
		}

		now := stamp(cfg.ConfigFile)
		if now == seen {
			continue
		}
		seen = now
		next, _, err := ReadConfig(ctx, args)
		if err != nil {
			log.Warn("the new configuration is invalid; keeping the previous one", "error", err)
			continue
		}

		previous := live.Swap(new(next.Config))
		if access := next.Access; !reflect.DeepEqual(access, previous.Access) {
			log.Info("applied new access settings")
			for _, name := range access.Clients.Names {
				if cfg.TLS.Mode == agent.TLSAuto && cfg.HTTPS != "" && !slices.Contains(cfg.Access.Clients.Names, name) {
					log.Warn("new --http-names are added to the HTTPS certificate only after a restart", "name", name)
				}
			}
		}

		if next.LogLevel != cfg.LogLevel {
			cfg.LogLevel = next.LogLevel
			loggers.SetLevel(cfg.LogLevel)
			log.Info("changed the log level", "level", cfg.LogLevel)
		}

		for _, warning := range next.Warnings {
			if !slices.Contains(cfg.Warnings, warning) {
				log.Warn(warning)
			}
		}
		if !slices.Equal(next.Safeguards, cfg.Safeguards) {
			cfg.Safeguards = next.Safeguards
			cfg.recordSafeguards(log)
		}

		next.Access, cfg.Warnings = cfg.Access, next.Warnings
		if !reflect.DeepEqual(next, cfg) {
			log.Warn("some changed settings take effect only after a restart")
		}
	}
}

// ReadConfig returns the configuration that a node would get if it were started now with args,
// which begin with "agent".
func ReadConfig(ctx context.Context, args []string) (cfg Config, flags *pflag.FlagSet, err error) {
	root := &cobra.Command{
		Use:               "holdfast",
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error { return cliutil.ApplySettings(cmd) },
	}
	root.AddCommand(NewCommand(func(_ context.Context, c Config) error {
		cfg = c
		return nil
	}))
	root.SetArgs(args)
	root.SetIn(strings.NewReader(""))
	root.SetOut(io.Discard)
	root.SetErr(io.Discard)
	cmd, err := root.ExecuteContextC(ctx)
	return cfg, cmd.Flags(), err
}

// fileStamp is a file's modification time and size, which are used to detect changes.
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
