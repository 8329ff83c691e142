package harness

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestSetSwitches_NeverShowsAStartingNodeAPartialRequest(t *testing.T) {
	n := &Node{Fault: filepath.Join(t.TempDir(), "n1.sock")}
	c := &Cluster{T: t, Nodes: []*Node{n}}
	c.setCut(nil)

	done := make(chan struct{})
	defer func() { <-done }()
	go func() {
		defer close(done)
		for range 2000 {
			if err := c.SetSwitches(map[*Node][]string{n: {"east"}}); err != nil {
				t.Error(err)
				return
			}
		}
	}()

	for {
		if request, err := os.ReadFile(n.Fault + ".cut"); err != nil || !json.Valid(request) {
			t.Fatalf("a node would read %q: %v", request, err)
		}
		select {
		case <-done:
			return
		default:
		}
	}
}
