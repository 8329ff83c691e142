// Package cliutil holds the code that holdfast's commands share: connection flags, settings from
// the environment and configuration files, input and output, confirmation prompts, and the mapping
// of errors to messages and exit statuses.
package cliutil

import (
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Version and Commit identify this build. Package main sets them before any command runs.
var Version, Commit string

// VersionReport is the JSON form of a build's version.
type VersionReport struct {
	Version, Commit, Go, Platform string
	// Level is the protocol version.
	Level uint32
}

// NewVersionReport returns the version of this build.
func NewVersionReport() VersionReport {
	v := VersionReport{Version: Version, Commit: Commit, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, Level: command.Protocol}
	if info, ok := debug.ReadBuildInfo(); ok && Commit == "" {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				v.Commit = s.Value
			}
		}
	}
	return v
}

// DuplicateSignalWindow is the time within which a second signal counts as a duplicate of the
// first. timeout(1) sends its signal both to the process and to the process group.
const DuplicateSignalWindow = 100 * time.Millisecond

// StopSignals returns the signals that ask a process to stop, plus those in more.
func StopSignals(more ...os.Signal) []os.Signal {
	signals := append(more, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores it
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}
