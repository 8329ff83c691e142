package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// RemoteHost is a learner that the cluster does not supervise, so its process may exit.
type RemoteHost struct {
	*Node
	Process *os.Process
	Exited  chan struct{}
}

// StartRemote starts a learner at site east. If copyOf is set, the learner's data directory starts with a copy of that
// host's certificate.
func (c *Cluster) StartRemote(name string, copyOf *RemoteHost, flags ...string) *RemoteHost {
	c.T.Helper()
	dir := c.T.TempDir()
	h := &RemoteHost{Node: &Node{HTTP: FreePort(c.T), Data: filepath.Join(dir, "data"), Log: filepath.Join(dir, "log")}, Exited: make(chan struct{})}
	h.Name = name
	if copyOf != nil {
		c.Must(os.CopyFS(filepath.Join(h.Data, ".tls"), os.DirFS(filepath.Join(copyOf.Data, ".tls"))))
	}
	log, err := os.Create(h.Log)
	c.Must(err)
	defer log.Close()
	cmd := exec.Command(c.Bin, slices.Concat([]string{
		"agent", "--node", name, "--site", "east", "--data-dir", h.Data, "--http", h.HTTP, "--raft", FreePort(c.T), "--join", c.Nodes[0].Raft,
	}, flags)...)
	cmd.Stderr, cmd.SysProcAttr = log, DieWithParent()
	c.Must(cmd.Start())
	h.Process = cmd.Process
	go func() { _ = cmd.Wait(); close(h.Exited) }()
	c.T.Cleanup(h.Kill)
	return h
}

func (h *RemoteHost) Kill() {
	_ = h.Process.Kill()
	<-h.Exited
}

// ExpectAdmitted waits until the host can write.
func (c *Cluster) ExpectAdmitted(h *RemoteHost) *RemoteHost {
	c.T.Helper()
	if !Eventually(30*time.Second, func() bool { ready, _ := h.Ready(); return ready && Put(h.Node, "from/"+h.Name, "1", "").OK }) {
		c.T.Fatalf("%s was not admitted:\n%s", h.Name, LastLines(h.Log, 5))
	}
	return h
}

func JoinWith(token string) []string { return []string{"--tls", "auto", "--join-token", token} }
