package agentcmd

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/hashicorp/go-hclog"
)

// logOutput returns the writer for a log that goes to f.
func logOutput(f *os.File) io.Writer {
	var stat syscall.Stat_t
	if syscall.Fstat(int(f.Fd()), &stat) == nil && os.Getenv("JOURNAL_STREAM") == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino) {
		return journald{f}
	}
	return f
}

// journald starts each line with its syslog priority; see sd-daemon(3).
type journald struct{ io.Writer }

var priorities = map[hclog.Level]int{hclog.Error: 3, hclog.Warn: 4, hclog.Info: 6, hclog.Debug: 7, hclog.Trace: 7}

// LevelWrite implements hclog.LevelWriter.
func (j journald) LevelWrite(level hclog.Level, entry []byte) (int, error) {
	var text []byte
	for line := range bytes.Lines(entry) {
		text = fmt.Appendf(text, "<%d>%s", priorities[level], line)
	}
	_, err := j.Write(text)
	return len(entry), err
}
