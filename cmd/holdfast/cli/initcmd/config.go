package initcmd

import (
	"cmp"
	_ "embed"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"go.yaml.in/yaml/v4"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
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
	// HTTP2 is set by init --http2. Added nodes follow the first voter, so that all nodes respond alike.
	HTTP2 bool

	// JoinToken is set for a learner or an edge, and the remaining fields for a voter.
	JoinToken string
	Voters    int // zero unless the voter forms the cluster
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

// addressKeys lists the settings that change when a node moves.
var addressKeys = []string{"https", "raft", "advertise-raft", "advertise-http", "require-host"}

// setting matches a top-level setting of a configuration file, with the further lines of its value.
func setting(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^` + key + `:.*\n(?:[ -].*\n)*`)
}

// withSettings sets, adds or removes the given settings of a configuration file, so that they are as in the file from.
func withSettings(text, from string, keys []string) string {
	text = strings.TrimSuffix(text, "\n") + "\n"
	for _, key := range keys {
		if s := setting(key); s.MatchString(text) {
			text = s.ReplaceAllLiteralString(text, s.FindString(from))
		} else {
			text += s.FindString(from)
		}
	}
	return text
}

// parseConfig is the reverse of render, except for Home, Join and JoinToken.
func parseConfig(text []byte) (c config, err error) {
	var f struct {
		Node, Site, Role, HTTPS, Raft string
		HTTP2                         bool
		Advertised                    string   `yaml:"advertise-raft"`
		DataDir                       string   `yaml:"data-dir"`
		Voters                        int      `yaml:"bootstrap-expect"`
		TokenHash                     string   `yaml:"initial-token-hash"`
		Backup                        string   `yaml:"initial-backup"`
		Recipients                    []string `yaml:"initial-backup-recipient"`
	}
	yamlErr := yaml.Unmarshal(text, &f)
	c = config{Site: f.Site, Role: command.Role(f.Role), DataDir: f.DataDir, HTTP2: f.HTTP2, Voters: f.Voters, TokenHash: f.TokenHash}
	if f.Backup != "" {
		c.Backup = &command.BackupSettings{To: f.Backup, Recipients: f.Recipients}
	}
	// parseNode reports the parts that are missing.
	host, peerPort, _ := net.SplitHostPort(cmp.Or(f.Advertised, f.Raft))
	clientHost, clientPort, _ := net.SplitHostPort(f.HTTPS)
	if clientHost != "" && !net.ParseIP(clientHost).IsUnspecified() {
		host = clientHost
	}
	c.node, err = parseNode("node", f.Node+"="+net.JoinHostPort(host, clientPort)+":"+peerPort)
	return c, cmp.Or(yamlErr, err)
}

// readConfigs returns the nodes in a cluster's directory, except those whose files no longer have init's form.
func readConfigs(dir string) (all []config) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		text, _ := os.ReadFile(filepath.Join(dir, e.Name(), configFile))
		if c, err := parseConfig(text); err == nil && c.Name == e.Name() {
			all = append(all, c)
		}
	}
	return all
}

// dataDirFlag returns the --data-dir for which node.dataDir gives c.DataDir.
func (c config) dataDirFlag() string {
	return strings.TrimSuffix(strings.TrimPrefix(c.DataDir, cliutil.ConfigDir), "/"+c.Name)
}
