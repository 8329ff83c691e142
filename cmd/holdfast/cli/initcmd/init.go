// Package initcmd implements "holdfast init", which writes the configuration and the secrets of a secure
// cluster, and "holdfast init add", which does so for a further node.
package initcmd

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

type initFlags struct {
	out, site, dataDir, backup string
	voters, recipients         []string
	http2                      bool
}

// NewCommand returns the init command.
func NewCommand() *cobra.Command {
	var f initFlags
	cmd := &cobra.Command{
		Use:   "init --out DIR --voter NAME=HOST... [flags]",
		Short: "Write the configuration of a new, secure cluster",
		Long: `Write a directory for each voter of a new cluster, with its configuration and
secrets, and DIR/admin.env for your shell. Copy each directory to its host, and
run holdfast agent --config there. The cluster has TLS on both ports, and ACLs
that deny by default.

HOST is an IP address or a host name. The client port is 8501 and the peer port
is 8300, unless you write NAME=HOST:CLIENT_PORT:PEER_PORT.

The command contacts no host, and never replaces a file.`,
		Example: `  holdfast init --out cluster --backup s3://backups/holdfast \
      --voter n1=10.0.0.1 --voter n2=10.0.0.2 --voter n3=10.0.0.3

  # Try it on one machine
  holdfast init --out trial --voter n1=127.0.0.1:8501:8301 \
      --voter n2=127.0.0.1:8502:8302 --voter n3=127.0.0.1:8503:8303`,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.OutOrStdout()) },
	}
	fs := cmd.Flags()
	fs.StringVar(&f.out, "out", "", "`directory` to create (required)")
	fs.StringArrayVar(&f.voters, "voter", nil, "name and address of a voter, as `NAME=HOST`; give it 1, 3 or 5 times")
	fs.StringVar(&f.site, "site", "home", "`name` of the home site")
	fs.StringVar(&f.dataDir, "data-dir", "", dataDirHelp+" (default: "+defaultDataDir+", or data if the voters have loopback addresses)")
	fs.StringVar(&f.backup, "backup", "", "`location` of the continuous backup: s3://bucket/prefix, or a directory that all members share")
	fs.StringArrayVar(&f.recipients, "backup-recipient", nil, "age public `key` for which the backup is encrypted (repeatable)")
	fs.BoolVar(&f.http2, "http2", false, "offer HTTP/2 to clients, which then need pings to notice a dead host")
	return cliutil.Group(cmd, newAdd())
}

func (f *initFlags) run(w io.Writer) error {
	if f.out == "" {
		return problem.New("name the directory to create; holdfast init --help has examples", "--out is missing")
	}
	dir, dirErr := filepath.Abs(f.out)
	voters, err := parseVoters(f.voters)
	if err := cmp.Or(dirErr, err, nodeflags.CheckName("site", f.site), checkDataDir(f.dataDir),
		checkUnused(dir, "choose another --out for a new cluster, or add a node with holdfast init add")); err != nil {
		return err
	}
	settings, err := f.backupSettings(dir, voters)
	if err != nil {
		return err
	}
	files, err := f.generate(dir, voters, settings)
	if err != nil {
		return err
	}
	if err := createDir(dir, files); err != nil {
		return err
	}
	return cliutil.Buffered(w, func(w io.Writer) error {
		fmt.Fprintf(w, "Wrote the configuration of %s to %s.\n", units.Plural(len(voters), "voter"), f.out)
		printBackupNeeds(w, settings)
		printStart(w, f.out, isLoopback(voters[0].Host), voters...)
		printVerification(w, f.out)
		return nil
	})
}

// backupSettings returns the validated settings of the backup, or nil if there is none.
func (f *initFlags) backupSettings(dir string, voters []node) (*command.BackupSettings, error) {
	if f.backup == "" {
		if len(f.recipients) > 0 {
			return nil, problem.New("add --backup", "--backup-recipient has no backup to encrypt")
		}
		return nil, nil
	}
	settings, err := backup.NewSettings(strings.TrimPrefix(f.backup, "file://"), f.recipients)
	if err != nil {
		return nil, problem.New("check --backup and --backup-recipient", "%w", err)
	}
	for _, v := range voters {
		data := strings.Replace(v.dataDir(f.dataDir, voters), cliutil.ConfigDir, filepath.Join(dir, v.Name)+"/", 1)
		if strings.HasPrefix(filepath.Clean(settings.To)+"/", data+"/") {
			return nil, problem.New("choose a place on another disk or host", "--backup is inside the data directory %s, and would be lost with it", data)
		}
	}
	return settings, nil
}

// generate creates the cluster's secrets, and returns the files of dir.
func (f *initFlags) generate(dir string, voters []node, settings *command.BackupSettings) ([]file, error) {
	secret, token := pki.NewSecret()+"\n", newToken()
	authorities, err := pki.ParseSecrets([]byte(secret))
	if err != nil {
		return nil, err
	}
	ca := string(pki.EncodeCertificates(authorities.Roots()))
	files := []file{{".gitignore", "*\n"}, {adminFile, adminEnv(dir, token, voters)}, {secretFile, secret}, {caFile, ca}}
	c := config{Site: f.site, Home: true, Role: command.RoleVoter, HTTP2: f.http2, Voters: len(voters), TokenHash: acl.Hash(token), Backup: settings}
	if len(voters) > 1 {
		c.Join = voters
	}
	for _, v := range voters {
		c.node, c.DataDir = v, v.dataDir(f.dataDir, voters)
		text, err := c.render()
		if err != nil {
			return nil, err
		}
		for _, own := range []file{{configFile, text}, {secretFile, secret}, {caFile, ca}} {
			files = append(files, file{filepath.Join(v.Name, own.path), own.text})
		}
	}
	return files, nil
}

// newToken returns the secret of an ACL token.
func newToken() string {
	var id command.UUID
	_, _ = rand.Read(id[:]) // never fails
	return id.String()
}
