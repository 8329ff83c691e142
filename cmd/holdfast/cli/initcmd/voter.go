package initcmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// addVoter writes the directory of a voter that joins the home site. It changes nothing in the cluster.
func (f *addFlags) addVoter(cmd *cobra.Command) error {
	if len(cliutil.GivenFlags(cmd, "prefix", "write-prefix", "ttl")) > 0 {
		return problem.New("remove --prefix, --write-prefix and --ttl", "a voter holds all keys, and needs no join token")
	}
	n, err := parseNode("voter", f.voter)
	if err := cmp.Or(err, checkDataDir(f.dataDir)); err != nil {
		return err
	}

	c, err := openCluster(cmd, &f.conn, f.out)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := cmp.Or(c.checkVoter(n, f.site), c.checkNew(n, command.RoleVoter)); err != nil {
		return err
	}

	others := slices.DeleteFunc(c.voters(), func(v node) bool { return v.Name == n.Name })
	first := c.firstVoter()
	next := config{
		node: n, Site: c.home(), Home: true, Role: command.RoleVoter, Join: append(others, n), HTTP2: first.HTTP2,
		DataDir: n.dataDir(cmp.Or(f.dataDir, first.dataDirFlag()), c.voters()), TokenHash: first.TokenHash, Backup: first.Backup,
	}
	dir := filepath.Join(f.out, n.Name)
	if err := f.writeVoter(c, dir, next); err != nil {
		return err
	}

	reload := f.listInAdminFile(cmd, c, next)
	return cliutil.Report(cmd, f.conn.JSON, addReport{Directory: dir}, func(w io.Writer) error {
		fmt.Fprintf(w, "Wrote the configuration of the voter %s at site %s to %s.\n", n.Name, next.Site, dir)
		if old, site := c.member(n.Name); old.Address == n.Peer() {
			fmt.Fprintln(w, "If that member is running, it needs the new files only for its next start.")
		} else if site != "" {
			fmt.Fprintf(w, "It takes the place of %s at %s, so stop that node first.\n", old.Name, old.Address)
		}
		printHostNeeds(w, n, command.RoleVoter)
		printStart(w, f.out, isLoopback(n.Host), n)
		if _, site := c.member(first.Name); site != "" && first.Voters == 1 && first.Name != n.Name {
			fmt.Fprintf(w, "\nOnce it has joined, run init add --voter for %s too, and copy its files again,\nso that it can rejoin after losing its disk.\n",
				first.Name)
		}
		_, err := fmt.Fprint(w, "\nKeep the directory private, because it has the cluster secret.\n", reload)
		return err
	})
}

// checkVoter rejects a voter outside the home site. site is the value of --site.
func (c *cluster) checkVoter(n node, site string) error {
	if site != "" && site != c.home() {
		return problem.New("omit --site, or use --learner", "voters belong to the home site, which is %s", c.home())
	}
	if _, at := c.member(n.Name); at != "" && at != c.home() {
		return problem.New("choose another name", "%s is a member at %s, but the home site is %s", n.Name, at, c.home())
	}
	return nil
}

// writeVoter creates a voter's directory. If the node already has one, it changes only the settings that must differ.
func (f *addFlags) writeVoter(c *cluster, dir string, next config) error {
	text, err := next.render()
	if err != nil {
		return err
	}
	files := []file{{secretFile, c.secret}, {caFile, c.ca()}}
	old, err := os.ReadFile(filepath.Join(dir, configFile))
	if os.IsNotExist(err) {
		return createDir(dir, append(files, file{configFile, text}))
	} else if err != nil {
		return problem.File(filepath.Join(dir, configFile), err)
	}
	was, _ := parseConfig(old) // Addresses that cannot be read are replaced.
	keys := []string{"site", "role", "home", "join-token", "bootstrap-expect"}
	if was.node != next.node {
		keys = append(keys, addressKeys...)
	}
	if !was.Role.MayVote() {
		keys = append(keys, "tls-secret-file", "tls-cert-lifetime", "initial-token-hash", "initial-backup", "initial-backup-recipient")
	}
	if !setting("join").Match(old) {
		keys = append(keys, "join")
	}
	if f.dataDir != "" {
		keys = append(keys, "data-dir")
	}
	return replaceFiles(dir, append(files, file{configFile, withVoters(withSettings(string(old), text, keys), next.Join)})...)
}
