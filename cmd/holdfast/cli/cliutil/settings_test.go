package cliutil

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestAsWritten_RejectsInvalidUTF8AndTrailingData(t *testing.T) {
	for _, file := range []string{"{\"data-dir\": \"caf\xe9\"}", `{"node": "n1"} {"acl": true}`} {
		if got, err := asWritten("json", []byte(file)); err == nil {
			t.Errorf("%q is taken for %s", file, got)
		}
	}
}

func TestApplySettings_ReadsConfigFiles(t *testing.T) {
	t.Setenv(EnvName("node"), "")
	t.Setenv(EnvName("join"), "")
	for _, c := range []struct{ name, text, want string }{
		{"c.yaml", "", "default []"},
		{"c.toml", "", "default []"},
		{"c.json", "null", "default []"},
		{"c.json", "", "the input is empty"},
		{"c.YML", "NODE: a\nJoin: [b, c]", "a [b,c]"},
		{"c.yaml", "node: a\nNode: b", "b []"},
		{"c.yaml", "node:\njoin: b, c", "default [b,c]"},
		{"c.toml", "node = 'a'\n[empty]", "a []"},
		{"c.env", "export NODE=a\njoin='b,c'", "a [b,c]"},
		{"c.dotenv", "node=a", "a []"},
		{"c.yaml", "other:", `unknown key "other"`},
		{"c.toml", "[Node]\nName = 'a'", `unknown key "node.name"`},
		{"c.json", `{"node": {}}`, "more than one value"},
		{"c.hcl", `node = "a"`, "cannot tell the format"},
	} {
		path := filepath.Join(t.TempDir(), c.name)
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := &cobra.Command{Use: "agent"}
		cmd.Flags().String("config", path, "")
		node, join := cmd.Flags().String("node", "default", ""), cmd.Flags().StringSlice("join", nil, "")
		if err := ApplySettings(cmd); err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s with %q: %v, want %q", c.name, c.text, err, c.want)
			}
		} else if got := *node + " [" + strings.Join(*join, ",") + "]"; got != c.want {
			t.Errorf("%s with %q: got %q, want %q", c.name, c.text, got, c.want)
		}
	}
}

func TestReadConfigFile_QuotesNoRejectedLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "x.env")
	for text, want := range map[string]string{"a=1\ntoken hunter2\n": "line 2", "a=\"hunter2\n": "quote", "hunter2==\n": "unknown key"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readConfigFile(&cobra.Command{}, path); err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
