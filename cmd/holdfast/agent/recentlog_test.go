package agent

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

func TestRecentLog_KeepsABoundedTailWithoutDebugLines(t *testing.T) {
	var out bytes.Buffer
	l := NewLoggers(Config{Node: "till", Role: command.RoleEdge, LogLevel: hclog.Debug}, Host{Log: &out})
	for i := range 2 * command.MaxEdgeLogLines {
		l.Node.Named("part").Info("short", "i", i)
	}
	l.Node.Debug("a request")
	if lines := l.recent.last(1 << 30); len(lines) != command.MaxEdgeLogLines || !strings.HasSuffix(lines[len(lines)-1], "till.part: short: i=1999") {
		t.Errorf("%d lines end with %q", len(lines), l.recent.last(1))
	}
	for range 100 {
		l.Node.Warn(strings.Repeat("é", 10_000))
	}
	lines := l.recent.last(1 << 30)
	if size := len(strings.Join(lines, "")); size > command.MaxEdgeLogBytes || len(lines[0]) > maxLogLine+len("...") || len(l.recent.last(-1)) > 0 {
		t.Errorf("%d lines have %d bytes", len(lines), size)
	}
	if !strings.Contains(out.String(), "a request") {
		t.Error("the node's own log lacks a line")
	}
}
