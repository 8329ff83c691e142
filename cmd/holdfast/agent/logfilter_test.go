package agent

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestRaftLogger_KeepsOnlyErrorsThatNothingElseReports(t *testing.T) {
	var out bytes.Buffer
	loggers := NewLoggers(Config{Node: "n1", LogLevel: hclog.Info}, Host{Log: &out})
	logAll := func() string {
		out.Reset()
		loggers.Raft.Info("entering follower state")
		loggers.Raft.With("id", "incoming-4-16").Info("snapshot restore progress")
		loggers.Raft.Warn("heartbeat timeout reached, starting election")
		loggers.Raft.Error("failed to make requestVote RPC", "error", errors.New("connection refused"))
		loggers.Raft.Error("failed to get log", "index", 7, "error", raft.ErrLogNotFound)
		loggers.Raft.Error("failed to get log", "index", 8, "error", errors.New("input/output error"))
		return out.String()
	}
	if got := logAll(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "[ERROR] n1.raft: failed to get log: index=8") {
		t.Errorf("at info level:\n%s", got)
	}
	loggers.SetLevel(hclog.Debug)
	if got := logAll(); strings.Count(got, "[DEBUG]") != 5 {
		t.Errorf("at debug level:\n%s", got)
	}
}

func TestRepeatFilter_LimitsIdenticalWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: &out, Exclude: new(repeatFilter).exclude}).Named("raft")
		for range 2000 { // for 20 s
			log.Error("failed to append to logs", "error", errors.New("no space"))
			time.Sleep(10 * time.Millisecond)
		}
		log.Error("failed to append to logs", "error", errors.New("another reason"))
		for range 10 {
			log.Info("leading", "term", 2)
		}
		for text, want := range map[string]int{"no space": 2 * repeatsShown, "another reason": 1, "leading": 10} {
			if n := strings.Count(out.String(), text); n != want {
				t.Errorf("%q stands %d times in the log, want %d", text, n, want)
			}
		}
	})
}
