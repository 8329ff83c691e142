package initcmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// The lifetime of a join token leaves time to ship the host to its site.
const (
	defaultTokenTTL = 14 * 24 * time.Hour
	maxTokenTTL     = 30 * 24 * time.Hour
)

type addFlags struct {
	conn                        cliutil.Conn
	out, site, dataDir          string
	voter, learner, edge, renew string
	prefixes, writePrefixes     []string
	ttl                         time.Duration
}

// addReport is the JSON output of init add.
type addReport struct {
	Directory string
	JoinToken command.JoinTokenRecord `json:",omitzero"`
	Policy    *command.SitePolicy     `json:",omitempty"`
}

func newAdd() *cobra.Command {
	var f addFlags
	cmd := &cobra.Command{
		Use:   "add --out DIR [flags]",
		Short: "Write the configuration of a new voter, learner or edge",
		Long: `Write DIR/NAME, the directory for a new node of a running cluster. A voter gets
the cluster secret, and a learner or an edge only a single-use join token.
The command connects with DIR/admin.env, unless you set another address. It
updates the addresses in that file: first the voters, and then the learners.

A voter joins the current home site. With the name of a member at that site, it
replaces that member, and your other settings in its holdfast.yaml are kept.
After a promotion, --learner also converts a voter of the old home site.

An edge holds only the keys that its site's policy names. For a site without a
policy, --prefix and --write-prefix create one. The command never changes an
existing policy.

If the join token has expired, or the node has lost its disk, --renew puts a new
token in the node's directory, and revokes the old one if it is unused.`,
		Example: `  holdfast init add --out cluster --voter n3=10.0.0.4
  holdfast init add --out cluster --learner e1=10.1.0.1 --site east
  holdfast init add --out cluster --edge s1=10.2.0.1 --site shop-1 \
      --prefix config/ --write-prefix 'shops/{site}/'
  holdfast init add --out cluster --renew s1`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case f.out == "":
				return problem.New("name the directory that holdfast init has written", "--out is missing")
			case len(cliutil.GivenFlags(cmd, "voter", "learner", "edge", "renew")) != 1:
				return problem.New("give one of --voter, --learner, --edge and --renew", "the command needs exactly one node")
			case f.ttl < time.Minute || f.ttl > maxTokenTTL:
				return problem.New("use a duration from 1m to 720h", "--ttl %v is out of range", f.ttl)
			case cmd.Flags().Changed("voter"):
				return f.addVoter(cmd)
			case f.renew != "":
				return f.renewToken(cmd)
			}
			return f.addNode(cmd)
		},
	}
	fs := cmd.Flags()
	fs.StringVar(&f.out, "out", "", "`directory` that holdfast init has written (required)")
	fs.StringVar(&f.voter, "voter", "", "name and address of a further or replacement voter, as `NAME=HOST` or NAME=HOST:CLIENT_PORT:PEER_PORT")
	fs.StringVar(&f.learner, "learner", "", "name and address of a new learner, as `NAME=HOST` or NAME=HOST:CLIENT_PORT:PEER_PORT")
	fs.StringVar(&f.edge, "edge", "", "name of a new edge and its address at its site, as `NAME=HOST` or NAME=HOST:CLIENT_PORT:PEER_PORT")
	fs.StringVar(&f.renew, "renew", "", "`name` of a learner or an edge whose directory gets a new join token")
	fs.StringVar(&f.site, "site", "", "`name` of the new node's site")
	fs.StringArrayVar(&f.prefixes, "prefix", nil, "key `prefix` that the edge's site holds and may only read; {site} stands for its name (repeatable)")
	fs.StringArrayVar(&f.writePrefixes, "write-prefix", nil, "key `prefix` that the edge's site holds and may change (repeatable)")
	fs.StringVar(&f.dataDir, "data-dir", "", dataDirHelp+" (default: that of the first voters)")
	fs.DurationVar(&f.ttl, "ttl", defaultTokenTTL, "time within which the node must first start, up to 720h")
	f.conn.Add(cmd)
	return cmd
}

// addNode writes the directory of a learner or an edge. It does that last, so the command can be repeated after any failure.
func (f *addFlags) addNode(cmd *cobra.Command) error {
	if f.site == "" {
		return problem.New("name the site of the new node", "--site is missing")
	}

	role := command.RoleLearner
	if f.edge != "" {
		role = command.RoleEdge
	}
	n, err := parseNode(string(role), cmp.Or(f.edge, f.learner))
	wanted, policyErr := f.wantedPolicy()
	dir := filepath.Join(f.out, n.Name)
	if err := cmp.Or(err, policyErr, nodeflags.CheckName("site", f.site), checkDataDir(f.dataDir)); err != nil {
		return err
	}

	oldText, _ := os.ReadFile(filepath.Join(dir, configFile))
	old, _ := parseConfig(oldText)
	hasMoved := old.Role == role && old.Site == f.site && old.node != n
	if role == command.RoleLearner && (old.Role.MayVote() || hasMoved) {
		return f.rewriteLearner(cmd, n, old, string(oldText))
	}
	if err := checkUnused(dir, "choose another name, or get a new join token with "+f.renewCommand(n.Name)); err != nil {
		return err
	}

	c, err := openCluster(cmd, &f.conn, f.out)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.checkNew(n, role); err != nil {
		return err
	}

	policy, err := c.prepareSite(cmd.Context(), role, f.site, wanted)
	if err != nil {
		return err
	}
	c.warnOfEmptyPrefixes(cmd, f.site, f.prefixes)
	secret, token, err := c.issueToken(cmd.Context(), pki.JoinToken{Role: role, Site: f.site}, f.ttl)
	if err != nil {
		return err
	}

	voters := c.voters()
	next := config{
		node: n, Site: f.site, Home: c.site(f.site).Home, Role: role, Join: voters, JoinToken: secret, HTTP2: c.firstVoter().HTTP2,
		DataDir: n.dataDir(cmp.Or(f.dataDir, c.firstVoter().dataDirFlag()), voters),
	}
	text, err := next.render()
	if err != nil {
		return err
	}
	if err := createDir(dir, []file{{configFile, text}, {caFile, c.ca()}}); err != nil {
		return err
	}

	reload := f.listInAdminFile(cmd, c, next)
	return cliutil.Report(cmd, f.conn.JSON, addReport{dir, token.Record(), policy}, func(w io.Writer) error {
		fmt.Fprintf(w, "Wrote the configuration of the %s %s to %s.\n", role, n.Name, dir)
		if policy != nil {
			fmt.Fprintf(w, "Its site has the policy %q: %s.\n", policy.Site, policy.Describe(f.site))
		}
		printHostNeeds(w, n, role)
		printStart(w, f.out, isLoopback(voters[0].Host), n)
		_, err := fmt.Fprintf(w, "\nKeep the directory private. Its join token admits one node until\n%s. For a new token, run:\n  %s\n%s",
			expiry(token), f.renewCommand(n.Name), reload)
		return err
	})
}

// rewriteLearner moves a learner, or makes a voter of a former home site a learner. The node keeps its credentials, so it needs no join token.
func (f *addFlags) rewriteLearner(cmd *cobra.Command, n node, next config, text string) error {
	c, err := openCluster(cmd, &f.conn, f.out)
	if err != nil {
		return err
	}
	defer c.Close()
	keys := []string{"role", "home", "bootstrap-expect", "join"}
	if next.Role == command.RoleLearner {
		if err := c.checkNew(n, command.RoleVoter); err != nil { // like a voter, it may have a member's name
			return err
		}
		cliutil.Warnf(cmd, "this moves the existing learner %s from %s; without its data directory, it also needs %s",
			n.Name, next.Client(), f.renewCommand(n.Name))
		next.node, keys = n, addressKeys
	} else if next.node != n || next.Site != f.site || f.site == c.home() {
		return problem.New("choose another name", "%s is a voter at %s in site %s, and can return as a learner only there, after a promotion of another site",
			n.Name, next.Client(), next.Site)
	}
	if _, err := c.prepareSite(cmd.Context(), command.RoleLearner, f.site, nil); err != nil {
		return err
	}
	next.Role, next.Voters, next.Join = command.RoleLearner, 0, c.voters()
	rendered, err := next.render()
	dir := filepath.Join(f.out, n.Name)
	if err == nil {
		err = replaceFiles(dir, file{configFile, withSettings(text, rendered, keys)})
	}
	if err != nil {
		return err
	}
	return f.conn.Line(cmd, addReport{Directory: dir}, "%s is now configured as a learner at %s. Copy %s to its host.%s",
		n.Name, n.Client(), dir, f.listInAdminFile(cmd, c, next))
}

// listInAdminFile updates adminFile, and returns any advice to print. A failure is only a warning, because the node's files are complete.
func (f *addFlags) listInAdminFile(cmd *cobra.Command, c *cluster, added config) (advice string) {
	switch changed, err := c.updateAdminFile(f.out, added); {
	case err != nil:
		cliutil.Warnf(cmd, "cannot update the addresses in %s: %v", adminFile, err)
	case changed:
		return "\nOnce the node runs, load the cluster's new addresses:\n  . " + shellPath(f.out, adminFile) + "\n"
	}
	return ""
}

func (f *addFlags) renewCommand(name string) string {
	return "holdfast init add --out " + shellPath(f.out) + " --renew " + name
}

func expiry(token pki.JoinToken) string { return token.Expires.UTC().Format("2006-01-02 15:04 MST") }

var joinToken = regexp.MustCompile(`hfjoin_[\w.-]+`)

// renewToken replaces the join token and the CA in a node's directory, adds any new voters, and keeps the operator's edits.
func (f *addFlags) renewToken(cmd *cobra.Command) error {
	if len(cliutil.GivenFlags(cmd, "site", "prefix", "write-prefix", "data-dir")) > 0 {
		return problem.New("run "+f.renewCommand(f.renew), "--renew does not change a node's site, prefixes or data directory")
	}
	if err := nodeflags.CheckName("renew", f.renew); err != nil {
		return err
	}
	dir := filepath.Join(f.out, f.renew)
	text, err := os.ReadFile(filepath.Join(dir, configFile))
	if err != nil {
		return problem.File(filepath.Join(dir, configFile), err)
	}
	oldSecret := string(joinToken.Find(text))
	old, err := pki.ParseToken(oldSecret)
	if err != nil {
		return problem.New("name a learner or an edge; a voter needs no token", "%s has no join token", dir)
	}
	c, err := openCluster(cmd, &f.conn, f.out)
	if err != nil {
		return err
	}
	defer c.Close()
	policy, err := c.prepareSite(cmd.Context(), old.Role, old.Site, nil)
	if err != nil {
		return err
	}
	secret, token, err := c.issueToken(cmd.Context(), old, f.ttl)
	if err != nil {
		return err
	}
	if err := c.revokeIfUnused(cmd.Context(), old.ID); err != nil {
		return err
	}
	renewed := withVoters(strings.ReplaceAll(string(text), oldSecret, secret), c.voters())
	if err := replaceFiles(dir, file{caFile, c.ca()}, file{configFile, renewed}); err != nil {
		return err
	}
	return f.conn.Line(cmd, addReport{dir, token.Record(), policy},
		"%s has a new join token. Copy its files to the host again, and start\nthe node before %s.", dir, expiry(token))
}
