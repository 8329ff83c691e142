package upstream

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

func TestDropTTL_WarnsOnceOfALostTTL(t *testing.T) {
	var log bytes.Buffer
	ss := &session{Server: &Server{log: hclog.New(&hclog.LoggerOptions{Output: &log})}}
	send := ss.dropTTL(func(c command.Change) bool { return c.Record.TTL == 0 })
	var c command.Change
	for _, want := range []int{0, 1, 1} {
		if !send(c) || strings.Count(log.String(), "[WARN]") != want {
			t.Fatalf("TTL %v: want no TTL and %d warnings, got the log %q", c.Record.TTL, want, &log)
		}
		c.Record.TTL++
	}
}
