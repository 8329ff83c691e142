package initcmd

import (
	_ "embed"
	"regexp"
	"slices"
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

var joinList = regexp.MustCompile(`(?m)^join: \[.+?\]\r?$`)

// withVoters adds the missing voters to the join list of a configuration file, because a site promotion replaces
// all of them. It keeps the other entries, which the operator may have added, and does not change a list of another form.
func withVoters(text string, voters []node) string {
	return joinList.ReplaceAllStringFunc(text, func(line string) string {
		for _, v := range slices.Backward(voters) {
			if !regexp.MustCompile(`[\[\s,"']` + regexp.QuoteMeta(v.Peer()) + `\b`).MatchString(line) {
				line = strings.Replace(line, "[", "["+yamlString(v.Peer())+", ", 1)
			}
		}
		return line
	})
}
