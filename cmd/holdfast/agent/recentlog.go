package agent

import (
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

// maxLogLine is the length in bytes at which recentLog cuts a line off.
const maxLogLine = 2 << 10

// recentLog passes a log on, and keeps its last lines for operators at home. It leaves out the levels
// below info, at which a node logs the requests of its clients.
type recentLog struct {
	io.Writer

	mu    sync.Mutex
	lines []string // guarded by mu
	bytes int      // guarded by mu
}

// LevelWrite implements hclog.LevelWriter. It keeps the entry even if the log cannot be written.
func (l *recentLog) LevelWrite(level hclog.Level, entry []byte) (int, error) {
	if level >= hclog.Info {
		l.keep(string(entry))
	}
	if w, ok := l.Writer.(hclog.LevelWriter); ok {
		return w.LevelWrite(level, entry)
	}
	return l.Write(entry)
}

func (l *recentLog) keep(entry string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(entry) {
		if line = strings.TrimSuffix(line, "\n"); len(line) > maxLogLine {
			line = strings.ToValidUTF8(line[:maxLogLine], "") + "..."
		}
		l.lines, l.bytes = append(l.lines, line), l.bytes+len(line)
	}
	for len(l.lines) > command.MaxEdgeLogLines || l.bytes > command.MaxEdgeLogBytes {
		l.bytes -= len(l.lines[0])
		l.lines[0], l.lines = "", l.lines[1:]
	}
}

// last returns up to n of the newest lines, oldest first.
func (l *recentLog) last(n int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines[len(l.lines)-min(max(n, 0), len(l.lines)):])
}
