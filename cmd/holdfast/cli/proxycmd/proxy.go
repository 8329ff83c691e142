// Package proxycmd implements holdfast proxy.
package proxycmd

import (
	"cmp"
	"context"
	"net"
	"os"
	"runtime"
	"strings"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/footprint"
	"github.com/holdfast-db/holdfast/feature/proxy"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// NewCommand returns the command "holdfast proxy".
func NewCommand() *cobra.Command {
	var (
		conn    cliutil.Conn
		cfg     proxy.Config
		address string
		lend    bool
	)
	cmd := &cobra.Command{
		Use:   "proxy",
		Short: "Serve the HTTP API to local programs, with failover",
		Long: `Serve the HTTP API to the programs on this host, and pass their requests to the
nodes in --http-addr. If a node fails, writes, blocking queries and streams
continue at another one, and each write is applied once. The proxy stores
nothing, and does not join the cluster.

It also serves two streams of JSON lines. GET /v1/proxy/follow/PREFIX delivers
the keys under a prefix and their changes. POST /v1/proxy/lock/KEY holds a lock
for as long as the request is open.

Each request has the rights of the token that it brings. The proxy's own token,
login or client certificate gives it none, unless you set --lend-token.`,
		Example: `  holdfast proxy --http-addr 10.0.0.1:8501,10.0.0.2:8501,10.0.0.3:8501 --ca-file ca.pem
  holdfast proxy --listen unix:///run/app/holdfast.sock --lend-token`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			cfg.Log = hclog.New(&hclog.LoggerOptions{Name: "proxy", Output: cmd.ErrOrStderr(), JSONFormat: conn.JSON})
			conn.OnHealth = logHealth(cfg.Log)
			if cfg.Client, err = connect(cmd, &conn, lend); err != nil {
				return err
			}
			defer cfg.Client.Close()
			l, err := listen(address)
			if err != nil {
				return err
			}
			defer l.Close()
			if err := checkLoop(l.Addr(), cfg.Client.Addresses()); err != nil {
				return err
			}

			if os.Getenv("GOMAXPROCS") == "" { // The programs need CPUs too, and fewer threads hand over less work.
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0)/2, 1)))
			}
			footprint.ReleaseStartupPages()

			cfg.Log.Info("listening", "address", l.Addr().String(), "nodes", strings.Join(cfg.Client.Addresses(), ","), "lends_token", lend)
			_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // systemd reports a silent service itself
			return proxy.Serve(cmd.Context(), l, cfg)
		},
	}
	conn.Add(cmd)
	cmd.Flags().StringVar(&address, "listen", client.DefaultAddress, "loopback `address` to listen on, or a Unix socket as unix:///path")
	cmd.Flags().BoolVar(&lend, "lend-token", false, "give requests without a token the rights of the proxy's own token, login or client certificate")
	cmd.Flags().StringSliceVar(&cfg.Names, "http-names", nil, "comma-separated host `names` by which programs reach the proxy, besides localhost")
	return cmd
}

// logHealth returns the client.Config.OnHealth of the proxy.
func logHealth(log hclog.Logger) func(client.FollowerHealth) {
	return func(h client.FollowerHealth) {
		switch {
		case h.Err != nil:
			log.Warn("a stream or a lock is waiting for the cluster", "error", h.Err)
		case h.Stale:
			log.Warn("no node is up to date", "using", h.Meta.Node)
		default:
			log.Info("the cluster serves streams and locks again")
		}
	}
}

// connect returns the client for the requests that bring no token.
func connect(cmd *cobra.Command, conn *cliutil.Conn, lend bool) (*client.Client, error) {
	conf, addresses, err := conn.Secure()
	hasCertificate := conf != nil && len(conf.Certificates) > 0
	switch {
	case err != nil:
		return nil, err
	case lend:
		if _, err := conn.Secret(); err == nil && !conn.Authenticates() && !hasCertificate {
			return nil, problem.New("set CONSUL_HTTP_TOKEN_FILE, HOLDFAST_TOKEN or --auth-method", "--lend-token needs a token")
		}
		return conn.Open()
	case conn.HasCredentialFlags():
		return nil, problem.New("add --lend-token to give its rights to every program on this host, or let each send its own token",
			"%s does not use a token of its own", cmd.CommandPath())
	}

	cfg := client.Config{Addresses: addresses, TLS: conf, RootSite: conn.RootSite, OnHealth: conn.OnHealth}
	if hasCertificate { // Without a token, a node would give the request the rights of the certificate.
		cfg.Token = acl.AnonymousSecret
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil, problem.New("check --http-addr and --root-site", "%w", err)
	}
	return c, nil
}

func listen(address string) (l net.Listener, err error) {
	if path, ok := strings.CutPrefix(address, cliutil.UnixScheme); ok {
		l, err = netdial.ListenUnix(path)
	} else if at, invalid := net.ResolveTCPAddr("tcp", address); invalid == nil && at.IP.IsLoopback() {
		plain := net.ListenConfig{KeepAlive: -1} // On loopback, keep-alives and multipath TCP only add to the cost of a connection.
		plain.SetMultipathTCP(false)
		l, err = plain.Listen(context.Background(), "tcp", at.String())
	} else {
		return nil, problem.New("use an address such as 127.0.0.1:8500, and run a proxy on each host or in each pod",
			"--listen %q is neither a loopback address with a port nor a Unix socket", address)
	}
	if err != nil {
		return nil, problem.New("choose another address with --listen", "%w", err)
	}
	return l, nil
}

// checkLoop returns an error if the proxy would send requests to itself, as it would with the default addresses.
func checkLoop(own net.Addr, nodes []string) error {
	for _, address := range nodes {
		u, _ := route.Given{}.URL(address) // The client has accepted it.
		socket, _ := route.Socket(u.Host)
		if cmp.Or(socket, strings.Replace(u.Host, "localhost:", "127.0.0.1:", 1)) == own.String() {
			return problem.New("list the cluster's nodes in --http-addr or HOLDFAST_HTTP_ADDR", "%s is the address of the proxy itself", address)
		}
	}
	return nil
}
