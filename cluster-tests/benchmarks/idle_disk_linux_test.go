package benchmarks

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// TestMeasureIdleDisk measures how much each node of an idle cluster writes to its disk. Run it with
// make bench-idle.
func TestMeasureIdleDisk(t *testing.T) {
	requireMeasureFlag(t, "make bench-idle")
	const ttl, key = 50 * time.Second, "config/k"
	c, home := harness.StartShops(t, append(slices.Clone(harness.Voters), harness.Spec{Name: "e1", Site: "east", Home: false, Role: command.RoleLearner}, harness.Spec{Name: "till", Site: "shop-1", Home: false, Role: command.RoleEdge}))
	session, _, err := home.CreateSession(t.Context(), client.Session{TTL: ttl.String()})
	c.Must(err)
	renewSession := func() { _, _, err := home.RenewSession(t.Context(), session); c.Must(err) }
	put := func() { _, _, err := home.Put(t.Context(), key, nil, client.TTL(ttl)); c.Must(err) }
	time.Sleep(idleSettle)
	fmt.Printf("\nGB a day, with %s as the leader\n", c.WaitLeader(c.Voters()...).Name)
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
		before, began := bytesWritten(c), time.Now()
		for range step.rounds {
			step.do()
			time.Sleep(step.pause)
		}
		row := step.name + ":"
		for i, after := range bytesWritten(c) {
			perDay := (after - before[i]) / 1e9 * 24 / time.Since(began).Hours()
			row += fmt.Sprintf(" %s %.2f", c.Nodes[i].Name, perDay)
			if perDay > step.limit {
				t.Errorf("with %s, %s writes more than %v GB a day", step.name, c.Nodes[i].Name, step.limit)
			}
		}
		fmt.Println(row)
	}
}

// bytesWritten returns how many bytes each node has caused to be written to a disk.
func bytesWritten(c *harness.Cluster) []float64 {
	written := make([]float64, len(c.Nodes))
	for i, n := range c.Nodes {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Proc.Pid))
		c.Must(err)
		_, value, _ := strings.Cut(string(b), "\nwrite_bytes:")
		if _, err := fmt.Sscan(value, &written[i]); err != nil || written[i] == 0 {
			c.T.Fatalf("the kernel has counted no writes of %s; set TMPDIR to a directory on a disk", n.Name)
		}
	}
	return written
}
