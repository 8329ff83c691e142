package client_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// The Go programs in docs/use/go.md must compile as written.
func TestAPIDocs_GoProgramsCompile(t *testing.T) {
	long.Skip(t)
	manual, err := os.ReadFile("../docs/use/go.md")
	if err != nil {
		t.Fatal(err)
	}
	programs := strings.Split(string(manual), "```go\n")[1:]
	if len(programs) == 0 {
		t.Fatal("the page has no Go program")
	}
	for _, text := range programs {
		program, _, _ := strings.Cut(text, "```")
		// The directory must be inside this module. Its leading underscore hides it from patterns
		// such as ./... .
		dir, err := os.MkdirTemp(".", "_manual")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("go", "vet", "./"+dir+"/main.go").CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	}
}
