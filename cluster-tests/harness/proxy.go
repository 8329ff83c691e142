package harness

import (
	"net/http"
	"path/filepath"
	"time"
)

// StartProxy runs holdfast proxy with the given flags until the test ends. The result is no member, but Start, Kill and Pause work on it.
func (c *Cluster) StartProxy(name string, flags ...string) *Node {
	c.T.Helper()
	p := &Node{Spec: Spec{Name: name}, HTTP: FreePort(c.T), Log: filepath.Join(c.Dir, name+".log")}
	p.Args = append([]string{"proxy", "--listen", p.HTTP}, flags...)
	c.Start(p)
	c.T.Cleanup(func() { c.Kill(p) })
	c.Wait(time.Minute, name+" listens", func() bool {
		status, _, _ := Get(c.T.Context(), p, "/healthz")
		return status == http.StatusOK
	})
	return p
}
