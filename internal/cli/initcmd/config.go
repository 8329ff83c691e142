package initcmd

import (
	_ "embed"
	"regexp"
	"strconv"
	"strings"
	"text/template"

	"github.com/holdfast-db/holdfast/command"
)

// config holds the values in a node's configuration file.
type config struct {
	node
	Site    string
	Home    bool
	Role    command.Role
	DataDir string
	Join    []node

	// JoinToken is set for a learner or an edge, and the remaining fields for a voter.
	JoinToken string
	Voters    int
	TokenHash string
	Backup    *command.BackupSettings
}

//go:embed holdfast.yaml.tmpl
var configTemplate string

// render returns the text of the configuration file.
func (c config) render() (string, error) {
	var text strings.Builder
	t := template.Must(template.New(configFile).Funcs(template.FuncMap{"yaml": yamlString}).Parse(configTemplate))
	err := t.Execute(&text, c)
	return text.String(), err
}

var isPlainYAML = regexp.MustCompile(`^[\w/$][\w/.:{}-]*\w$`).MatchString

// yamlString quotes s if the agent would otherwise read it differently.
func yamlString(s string) string {
	if isPlainYAML(s) && !strings.EqualFold(s, "null") {
		return s
	}
	return strconv.Quote(s)
}
