package doctor

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// examination holds everything that the doctor command has collected.
type examination struct {
	host     Host
	cluster  Cluster
	settings *pflag.FlagSet // the local agent's flags; nil without a valid --agent-config
	findings []Finding
}

type doctorFlags struct {
	cliutil.Conn
	agentConfig string
	timeout     time.Duration
}

func (f *doctorFlags) add(cmd *cobra.Command) {
	f.Conn.Add(cmd)
	cmd.Flags().StringVar(&f.agentConfig, "agent-config", "",
		"configuration `file` of the node on this host; also checks the host's disk, ports and certificates")
	cmd.Flags().DurationVar(&f.timeout, "timeout", 10*time.Second, "timeout for each request to a node")
}

// NewCommand returns the doctor command.
func NewCommand() *cobra.Command {
	var f doctorFlags
	cmd := &cobra.Command{
		Use:     "doctor",
		Aliases: []string{"health"},
		Short:   "Diagnose problems with the cluster and this host",
		Long: `List the cluster's problems, the most urgent first, each with its cause, remedy
and code. Also check that this host can reach every member, and that their clocks
agree with its own. If --http-addr names an edge, the members are not contacted.
Nothing is changed.

With --agent-config, also check this host, whether or not its node is running.
With ACLs, the token needs agent read and operator read permission. A management
token is not sent to remote sites while a voter responds. Their problems then
come from the leader's list and their readiness checks.

The exit status is 1 if there is a warning or a critical finding.`,
		Example: "  holdfast doctor\n  holdfast doctor --agent-config /etc/holdfast/holdfast.yaml",
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			e, err := f.examine(cmd)
			if err != nil {
				return err
			}
			if f.JSON {
				err = cliutil.WriteJSON(cmd.OutOrStdout(), e.findings)
			} else {
				_, err = io.WriteString(cmd.OutOrStdout(), e.String())
			}
			if err == nil && !e.healthy() {
				return cliutil.ErrNo
			}
			return err
		},
	}
	f.add(cmd)
	return cmd
}

func (f *doctorFlags) examine(cmd *cobra.Command) (e examination, err error) {
	if f.timeout <= 0 {
		return e, problem.New("use a duration such as 10s", "--timeout %v is not positive", f.timeout)
	}

	var local *Settings
	if f.agentConfig != "" {
		if _, err := os.ReadFile(f.agentConfig); err != nil {
			return e, problem.File(f.agentConfig, err)
		}
		cfg, flags, err := agentcmd.ReadConfig(cmd.Context(), []string{"agent", "--config", f.agentConfig})
		e.host.BadSettings = err != nil
		if err == nil {
			e.settings, local = flags, hostSettings(cfg)
			e.host.address = f.useNode(cfg, !cmd.Flags().Changed("http-addr"))
		}
	}

	given, err := f.Open()
	if err != nil {
		return e, err
	}
	// One login serves all members, including those that cannot reach the leader.
	token, err := f.SecretOrLogin()
	if err != nil {
		return e, err
	}

	dial := func(address string) (*client.Client, error) {
		address, err := memberAddress(address, f.Given(), token != "")
		if err != nil {
			return nil, err
		}
		conn := f.Conn
		conn.Token = token
		conn.Addresses, conn.DialTimeout = []string{address}, f.timeout
		return conn.Open()
	}
	home := sync.OnceValue(func() *cliutil.Home { return f.FindHome(cmd.Context(), f.timeout) })
	withholds := func(address string) *cliutil.Remote { return home().Withholds(cmd.Context(), address) }

	e.host.Examine(cmd.Context(), local, f.timeout)
	e.cluster = Examine(cmd.Context(), given.Addresses(), dial, withholds, f.timeout)
	if cmd.Name() != "doctor" { // a support bundle leaves the organization
		e.cluster.redact()
	}
	e.findings = Diagnose(e.host, e.cluster)
	return e, cmd.Context().Err()
}

// useNode returns the client address of the node on this host, and connects to it if connect is set. Unless the
// user has named a CA, it then trusts the node's own, which holdfast init writes beside the configuration file.
func (f *doctorFlags) useNode(cfg agentcmd.Config, connect bool) string {
	if f.Given().WantsTLS() && cfg.HTTPS != "" && !strings.HasPrefix(cfg.HTTPS, cliutil.UnixScheme) {
		cfg.HTTP = "" // selects the HTTPS port
	}
	address := cfg.ClientAddress()
	if !connect {
		return address
	}
	f.Addresses = []string{address}
	env, _, _ := client.Environment() // Open reports the error
	ca := cmp.Or(cfg.TLS.CAFile, filepath.Join(filepath.Dir(f.agentConfig), "ca.pem"))
	if _, err := os.ReadFile(ca); err == nil && route.Encrypted(address) && cmp.Or(f.TLS.CAFile, f.TLS.CAPath, env.CAFile, env.CAPath) == "" {
		f.TLS.CAFile = ca
	}
	return address
}

// plainPortError means that doctor did not contact a member, so it says nothing about the member's health.
type plainPortError struct{ remedy string }

func (*plainPortError) Error() string {
	return "the node advertises a port without TLS, so doctor did not contact it"
}

// memberAddress returns the address at which to contact a member, unless it is less protected than the addresses that the user
// gave. A user who connects with TLS, or only to this host, has not agreed to send a token over the network in plain text.
func memberAddress(advertised string, given route.Given, hasToken bool) (string, error) {
	switch address, allowed := given.Advertised(advertised); {
	case !allowed:
		return "", &plainPortError{"add the node's HTTPS address to --http-addr, or restart the node with --https and --advertise-http https://HOST:PORT"}
	case hasToken && cliutil.ExposesToken(address, given):
		return "", &plainPortError{"add the node's HTTPS address to --http-addr, or add its plain address with http:// to send the token anyway"}
	case given.WantsTLS():
		return address, nil
	}
	return advertised, nil
}

func hostSettings(cfg agentcmd.Config) *Settings {
	ports := slices.DeleteFunc([]string{cfg.HTTP, cfg.HTTPS, cfg.Raft}, func(a string) bool { return a == "" || strings.HasPrefix(a, cliutil.UnixScheme) })
	return &Settings{
		Edge: command.Role(cfg.Role) == command.RoleEdge, Node: cfg.Node, DataDir: cfg.DataDir, Listen: ports, Join: cfg.Join,
		SecretFile: cfg.TLS.SecretFile, CertFile: cfg.TLS.CertFile, KeyFile: cfg.TLS.KeyFile,
	}
}

func (e examination) healthy() bool {
	return len(e.findings) == 0 || e.findings[0].Severity == note
}

// String returns the report as text.
func (e examination) String() string {
	var list []command.Condition
	for _, f := range e.findings {
		list = append(list, f.condition)
	}
	examined, result := 0, "start with finding 1"
	for _, n := range e.cluster.Nodes {
		if n.Unexamined == "" {
			examined++
		}
	}
	if e.healthy() {
		result = "no problems found"
	}
	return display.Conditions(list) + fmt.Sprintf("examined %d of %s: %s\n", examined, units.Plural(len(e.cluster.Nodes), "member"), result)
}
