package initcmd

import (
	"cmp"
	"net"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

const (
	defaultClientPort = "8501"
	defaultPeerPort   = "8300"
	defaultDataDir    = "/var/lib/holdfast"
	dataDirHelp       = "data `directory` on the host; a relative one is inside the node's directory"
)

// node is a node as the command line describes it.
type node struct{ Name, Host, ClientPort, PeerPort string }

var (
	hostAndPorts = regexp.MustCompile(`^(?:\[(.+)\]|([^:]+))(?::([1-9]\d*):([1-9]\d*))?$`)
	// The last label needs a letter, so that a mistyped IPv4 address does not pass as a name.
	isHostName = regexp.MustCompile(`^([a-z0-9][a-z0-9-]*\.)*([0-9][0-9-]*)?[a-z][a-z0-9-]*$`).MatchString
)

// parseNode parses the value of a flag, which has the form NAME=HOST or NAME=HOST:CLIENT_PORT:PEER_PORT.
func parseNode(flag, value string) (node, error) {
	invalid := func(remedy, reason string) (node, error) {
		return node{}, problem.New(remedy, "--%s %q %s", flag, value, reason)
	}
	name, address, _ := strings.Cut(value, "=")
	if _, err := netip.ParseAddr(address); err == nil {
		address = "[" + address + "]"
	}
	m := hostAndPorts.FindStringSubmatch(address)
	if m == nil {
		return invalid("use NAME=HOST, or NAME=HOST:CLIENT_PORT:PEER_PORT", "does not describe a node")
	}
	n := node{name, m[1] + m[2], cmp.Or(m[3], defaultClientPort), cmp.Or(m[4], defaultPeerPort)}
	switch ip, err := netip.ParseAddr(n.Host); {
	case err != nil:
		n.Host = strings.ToLower(n.Host)
		if !isHostName(n.Host) {
			return invalid("give one IP address or host name in each flag", "has an invalid host")
		}
	case ip.Zone() != "" || (!ip.IsLoopback() && !ip.IsGlobalUnicast()):
		return invalid("use the address at which other hosts reach the node", "does not name a specific, routable host")
	default:
		n.Host = ip.Unmap().String()
	}
	for _, port := range []string{n.ClientPort, n.PeerPort} {
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || n.ClientPort == n.PeerPort {
			return invalid("use two different ports from 1 to 65535", "has invalid ports")
		}
	}
	if slices.Contains([]string{adminFile, caFile, secretFile}, strings.ToLower(name)) {
		return invalid("choose another name", "has the name of a file in the cluster's directory")
	}
	return n, nodeflags.CheckName(flag, name)
}

// parseVoters parses the --voter flags, and checks that the nodes can form a cluster.
func parseVoters(values []string) (voters []node, err error) {
	for _, value := range values {
		n, err := parseNode("voter", value)
		if err != nil {
			return nil, err
		}
		for _, other := range voters {
			err := cmp.Or(
				n.checkName(other.Name),
				n.checkAddresses(other.Name, other.Client(), other.Peer()),
				n.checkReaches(other.Name, other.Host),
			)
			if err != nil {
				return nil, err
			}
		}
		voters = append(voters, n)
	}
	if !slices.Contains([]int{1, 3, 5}, len(voters)) {
		return nil, problem.New("give --voter NAME=HOST once for each; 3 voters survive the loss of one",
			"a new cluster needs 1, 3 or 5 voters, not %d", len(voters))
	}
	return voters, nil
}

// checkName rejects the name of another node. It ignores case, as some file systems do.
func (n node) checkName(other string) error {
	if strings.EqualFold(n.Name, other) {
		return problem.New("give each node its own name", "there is already a node named %s", other)
	}
	return nil
}

// checkAddresses rejects the addresses of another node.
func (n node) checkAddresses(other string, addresses ...string) error {
	for _, address := range addresses {
		if address == n.Client() || address == n.Peer() {
			return problem.New("use another host, or choose ports with NAME=HOST:CLIENT_PORT:PEER_PORT", "%s and %s would both use %s", other, n.Name, address)
		}
	}
	return nil
}

// checkReaches rejects a pair of members of which only one has a loopback address.
func (n node) checkReaches(other, host string) error {
	if isLoopback(n.Host) != isLoopback(host) {
		return problem.New("use loopback addresses for all members or for none",
			"%s at %s and %s at %s could not reach each other", other, host, n.Name, n.Host)
	}
	return nil
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// Client returns the address of the client port.
func (n node) Client() string { return net.JoinHostPort(n.Host, n.ClientPort) }

func (n node) url() string { return "https://" + n.Client() }

// Peer returns the address of the peer port.
func (n node) Peer() string { return net.JoinHostPort(n.Host, n.PeerPort) }

// ListensEverywhere reports whether the node must listen on all interfaces, because it is known by a
// name. Many hosts resolve their own name to a loopback address.
func (n node) ListensEverywhere() bool { return net.ParseIP(n.Host) == nil && !isLoopback(n.Host) }

// dataDir returns the node's data-dir setting for the flag's value. Nodes that share a host get a subdirectory each.
func (n node) dataDir(flag string, voters []node) string {
	local := isLoopback(voters[0].Host)
	if local {
		flag = cmp.Or(flag, "data")
	}
	switch dir := path.Clean(cmp.Or(flag, defaultDataDir)); {
	case !path.IsAbs(dir):
		return cliutil.ConfigDir + dir
	case local || slices.ContainsFunc(voters, func(v node) bool { return v.Name != n.Name && v.Host == n.Host }):
		return path.Join(dir, n.Name)
	default:
		return dir
	}
}

// checkDataDir validates --data-dir.
func checkDataDir(dir string) error {
	if dir != "" && strings.ContainsAny(path.Clean(dir)[:1], ".~") {
		return problem.New("use an absolute path, or a name such as data", "--data-dir %q is not a subdirectory of the node's directory", dir)
	}
	return nil
}
