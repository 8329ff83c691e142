package imports

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// matchesMessage finds the usual ways to decide by the text of an error or a problem.
var matchesMessage = regexp.MustCompile(`strings\.(Contains|HasPrefix|HasSuffix)\([\w.\[\]]*` + message + `(\(\))?,|` + message + `(\(\))? [!=]= ("[^"]|command\.)`)

const message = `\.(Error|Detail|Message|Hint|Problem|Degraded|NotReady|NotReadyBecause)`

// mayMatchMessages lists the files that translate the texts of a source that has no codes.
var mayMatchMessages = map[string]string{
	"command/matched_texts.go":                "stored texts",
	"http/request_decode.go":                  "encoding/json",
	"feature/delivery/document/json.go":       "encoding/json",
	"cmd/holdfast/cli/cliutil/errors.go":      "the alerts of crypto/tls",
	"cmd/holdfast/cli/cliutil/settings.go":    "the YAML parser",
	"cmd/holdfast/cli/restorecmd/snapshot.go": "pflag",
	"store/disk/errors.go":                    "bbolt, which does not wrap system errors",
}

func TestProduct_DecidesByNoMessageText(t *testing.T) {
	for pkg, files := range sources(t) {
		for _, file := range files {
			if name := strings.TrimPrefix(file, "../../"); strings.HasSuffix(name, "_test.go") || strings.Contains(pkg, "test") || mayMatchMessages[name] != "" {
				continue
			}
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, match := range matchesMessage.FindAll(source, -1) {
				t.Errorf("%s: %s: use a code, a command.Reason or a condition", file, match)
			}
		}
	}
}
