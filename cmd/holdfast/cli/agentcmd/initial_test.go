package agentcmd

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCheckHost_StopsOnlyANewNodeOnAnotherHost(t *testing.T) {
	c := Config{requiredHost: "localhost",
		DataDir: t.TempDir()}
	if err := c.checkHost(); err != nil {
		t.Errorf("on its own host: %v", err)
	}
	c.requiredHost = "192.0.2.1"
	if c.checkHost() == nil {
		t.Error("a new node may start on another host")
	}
	if err := os.WriteFile(filepath.Join(c.DataDir, "identity.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.checkHost(); err != nil {
		t.Errorf("with data: %v", err)
	}
}
