package agentcmd

import (
	"net"
	"os"
	"path/filepath"
	"regexp"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// initialFlags holds the settings that apply only to a new cluster.
type initialFlags struct {
	tokenHash, backup string
	recipients        []string
}

var isTokenHash = regexp.MustCompile(`^[0-9a-f]{64}$`).MatchString

// check validates the flags, and completes c with them.
func (f initialFlags) check(c *Config) (err error) {
	switch {
	case f.backup == "" && len(f.recipients) > 0:
		return problem.New("add it, or remove the recipients", "--initial-backup-recipient needs --initial-backup")
	case f.tokenHash == "" && f.backup != "":
		return problem.New("remove it, and use holdfast backup set", "--initial-backup needs --initial-token-hash")
	case f.tokenHash == "":
		return nil
	case !isTokenHash(f.tokenHash):
		return problem.New("use the SHA-256 hash of the token, as 64 lower-case hexadecimal digits", "--initial-token-hash is not a hash")
	case !c.ACL.Enabled || c.ACL.Allow || c.TLS.Mode == agent.TLSOff:
		return problem.New("add --acl and --tls, or remove the settings that begin with initial-",
			"--initial-token-hash needs TLS, and ACLs that deny by default")
	}
	c.ACL.Initial = &security.Initial{TokenHash: f.tokenHash}
	if f.backup != "" {
		if c.ACL.Initial.Backup, err = backup.NewSettings(f.backup, f.recipients); err != nil {
			return problem.New("correct it, or remove it if the cluster has already formed", "--initial-backup: %w", err)
		}
	}
	return nil
}

// markerDirVariable names the environment variable with the directory for the marker of a formed cluster.
// The systemd unit sets it, because the service cannot write next to its configuration file.
const markerDirVariable = "HOLDFAST_MARKER_DIR"

// markerDirs returns the value of agent.Config.MarkerDirs.
func markerDirs(configFile string) (dirs []string) {
	if dir := os.Getenv(markerDirVariable); dir != "" {
		dirs = append(dirs, dir)
	}
	if configFile != "" {
		dirs = append(dirs, filepath.Dir(configFile))
	}
	return dirs
}

// checkHost enforces --require-host. It exempts a node that has data, which must also start while DNS is down.
func (c *Config) checkHost() error {
	if c.requiredHost == "" || holdsNode(c.DataDir) {
		return nil
	}
	l, err := net.Listen("tcp", net.JoinHostPort(c.requiredHost, "0"))
	if err != nil {
		return problem.New("use this host's own configuration, or remove require-host if the host is behind NAT",
			"the configuration of %s is for %s, which does not seem to be this host: %w", c.Node, c.requiredHost, err)
	}
	return l.Close()
}
