package clustertests

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// TestMeasureIdleDisk measures how much each node of an idle cluster writes to its disk. Run it with
// make bench-idle.
func TestMeasureIdleDisk(t *testing.T) {
	requireMeasureFlag(t, "make bench-idle")
	const ttl, key = 50 * time.Second, "config/k"
	c, home := startShops(t, append(slices.Clone(voters), spec{"e1", "east", false, command.RoleLearner}, spec{"till", "shop-1", false, command.RoleEdge}))
	session, _, err := home.CreateSession(t.Context(), client.Session{TTL: ttl.String()})
	c.must(err)
	renewSession := func() { _, _, err := home.RenewSession(t.Context(), session); c.must(err) }
	put := func() { _, _, err := home.Put(t.Context(), key, nil, client.TTL(ttl)); c.must(err) }
	time.Sleep(idleSettle)
	fmt.Printf("\nGB a day, with %s as the leader\n", c.waitLeader(c.voters()...).name)
	for _, step := range []struct {
		name   string
		limit  float64 // GB a day
		do     func()
		rounds int
		pause  time.Duration
	}{
		{"a session that is renewed", 0.1, renewSession, 3, idleWindow / 3},
		{"a key that expires", 0.5, put, 1, idleWindow},
		{"a key that is renewed", 0.5, put, 3, ttl / 3},
	} {
		before, began := c.bytesWritten(), time.Now()
		for range step.rounds {
			step.do()
			time.Sleep(step.pause)
		}
		row := step.name + ":"
		for i, after := range c.bytesWritten() {
			perDay := (after - before[i]) / 1e9 * 24 / time.Since(began).Hours()
			row += fmt.Sprintf(" %s %.2f", c.nodes[i].name, perDay)
			if perDay > step.limit {
				t.Errorf("with %s, %s writes more than %v GB a day", step.name, c.nodes[i].name, step.limit)
			}
		}
		fmt.Println(row)
	}
}

// bytesWritten returns how many bytes each node has caused to be written to a disk.
func (c *cluster) bytesWritten() []float64 {
	written := make([]float64, len(c.nodes))
	for i, n := range c.nodes {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.proc.Pid))
		c.must(err)
		_, value, _ := strings.Cut(string(b), "\nwrite_bytes:")
		if _, err := fmt.Sscan(value, &written[i]); err != nil || written[i] == 0 {
			c.t.Fatalf("the kernel has counted no writes of %s; set TMPDIR to a directory on a disk", n.name)
		}
	}
	return written
}
