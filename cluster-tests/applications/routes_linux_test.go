package applications

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

const recipeFile = "../../deploy/haproxy/haproxy.cfg"

// serviceIP exists only as a NAT rule on the applications' host.
const serviceIP = "192.0.2.1"

// urls returns the addresses at which applications reach the nodes, separated by commas.
func (w *world) urls(scheme string, nodes ...*harness.Node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, scheme+"://"+w.ip(n.Name)+":8501")
	}
	return strings.Join(all, ",")
}

// hide makes nodes refuse connections from the applications' host, until reveal is called.
func (w *world) hide(nodes []*harness.Node) {
	for _, n := range nodes {
		w.Lab.In(w.Lab.Hosts[n.Name], "nft", "add rule inet lab in ip saddr "+w.ip(appHost)+" meta l4proto tcp reject with tcp reset")
	}
}

func (w *world) reveal(nodes []*harness.Node) {
	for _, n := range nodes {
		w.Lab.In(w.Lab.Hosts[n.Name], "nft", "flush chain inet lab in")
	}
}

// startRoutes sets up all routes so that they lead only to the victim.
func (w *world) startRoutes() {
	w.hide(w.pool[1:])
	w.writeHosts()
	w.startHAProxy("recipe", recipeFile)
	w.startHAProxy("default", "testdata/haproxy.cfg")
	w.weighSurvivors(0)
	w.startNginx()
	w.spawn(appHost, w.logFile("proxy"), w.Bin, "proxy", "--listen", proxyAddress, "--http-addr", w.urls("https", w.pool...))
	w.Wait(deadline, "the proxy listens", func() bool { return strings.Contains(w.read(w.logs+"/proxy.log"), "listening") })
	w.Lab.In(w.Lab.Hosts[appHost], "ip", "route", "add", serviceIP, "dev", "eth0")
	w.Must(w.setEndpoints(w.pool[:1]))
}

// widenRoutes lets new connections reach the whole pool. The fault must follow at once, because some
// clients and the edge soon leave the victim by themselves.
func (w *world) widenRoutes() {
	w.configureNginx(w.pool)
	w.FileWith("reload-nginx", "\n")
	w.Wait(deadline, "nginx has reloaded", func() bool { return strings.Contains(w.read(w.logs+"/nginx.log"), "gracefully shutting down") })
	w.reveal(w.pool[1:])
	w.weighSurvivors(1)
	w.probeEndpoints()
}

func (w *world) writeHosts() {
	text := fmt.Sprintf("127.0.0.1 localhost\n%s proxy.test\n%s service.test\n", w.ip(proxyHost), serviceIP)
	for _, n := range w.pool {
		text += w.ip(n.Name) + " nodes.test\n"
	}
	w.output(w.command(appHost, "chmod", "a+r", w.FileWith("hosts", text)))
}

// withNodes replaces the example addresses of a configuration, and deletes the lines of those left over.
func (w *world) withNodes(config string, nodes []*harness.Node) string {
	for i, n := range nodes {
		config = strings.ReplaceAll(config, fmt.Sprintf(" 10.0.0.%d:", i+1), " "+w.ip(n.Name)+":")
	}
	return regexp.MustCompile(`.* 10\.0\.0\.\d:.*\n`).ReplaceAllString(config, "")
}

func (w *world) startHAProxy(name, file string) {
	config := strings.ReplaceAll(w.withNodes(w.read(file), w.pool), "/etc/haproxy/", "cluster/")
	config += fmt.Sprintf("global\n maxconn 1000\n stats socket %s level admin\n", w.path(name+".sock"))
	w.spawn(proxyHost, w.logFile("haproxy-"+name), "haproxy", "-db", "-f", w.FileWith(name+".cfg", config))
	w.awaitHAProxy(name, w.pool)
}

// askHAProxy sends a command to the named HAProxy, and returns its response or else the text of the error.
func (w *world) askHAProxy(name, command string) string {
	conn, err := net.Dial("unix", w.path(name+".sock"))
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	fmt.Fprintln(conn, command)
	response, err := io.ReadAll(conn)
	w.Must(err)
	return strings.TrimSpace(string(response))
}

// weighSurvivors sets the weight of all nodes but the victim in both HAProxies.
func (w *world) weighSurvivors(weight int) {
	for _, name := range []string{"recipe", "default"} {
		for i := 2; i <= len(w.pool); i++ {
			if response := w.askHAProxy(name, fmt.Sprintf("set weight holdfast/n%d %d", i, weight)); response != "" {
				w.T.Fatal(response)
			}
		}
	}
}

// serverUp matches the address of a server that is up, and no backup, in HAProxy's "show servers state".
var serverUp = regexp.MustCompile(`holdfast \d+ n\d (\S+) 2 `)

// awaitHAProxy waits until the named HAProxy regards exactly these nodes as ready.
func (w *world) awaitHAProxy(name string, nodes []*harness.Node) {
	w.Wait(deadline, fmt.Sprintf("HAProxy (%s) uses %v", name, nodes), func() bool {
		up := serverUp.FindAllStringSubmatch(w.askHAProxy(name, "show servers state"), -1)
		return slices.EqualFunc(up, nodes, func(match []string, n *harness.Node) bool { return match[1] == w.ip(n.Name) })
	})
}

// startNginx starts nginx, which reloads when a line is written to the pipe reload-nginx.
func (w *world) startNginx() {
	w.output(w.command(proxyHost, "sh", "-ec", `
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy.test \
			-addext subjectAltName=DNS:proxy.test -keyout cluster/kv.key -out cluster/kv.crt
		cat cluster/ca.pem cluster/kv.crt > trusted.pem
		mkfifo reload-nginx`))
	w.configureNginx(w.pool[:1])
	w.spawn(proxyHost, w.logFile("nginx"), "sh", "-c", `nginx -p "$PWD" -c nginx.conf -e stderr & read line < reload-nginx; kill -HUP $!; wait`)
	w.Wait(deadline, "nginx runs", func() bool { return strings.Contains(w.read(w.logs+"/nginx.log"), "start worker process") })
}

// configureNginx writes the manual's configuration twice: port 443 leads to the nodes, and 444 to the recipe's HAProxy.
func (w *world) configureNginx(nodes []*harness.Node) {
	_, manual, _ := strings.Cut(w.read("../../docs/operate/reverse-proxy.md"), "```nginx\n")
	manual, _, _ = strings.Cut(manual, "```")
	manual = strings.NewReplacer("/etc/nginx/", "cluster/", "kv.example.com", "proxy.test").Replace(manual)
	chained := strings.NewReplacer("holdfast", "haproxy", "listen 443", "listen 444", "10.0.0.1", "127.0.0.1").Replace(manual)
	const frame = `daemon off; user root; pid nginx.pid; error_log stderr notice; events {}
		http {
			log_format timed '$time_iso8601 $server_port $upstream_addr $status $request_time $request';
			access_log "%s/nginx-access.log" timed;
			%s%s
		}`
	w.FileWith("nginx.conf", fmt.Sprintf(frame, w.logs, w.withNodes(manual, nodes), w.withNodes(chained, nil)))
}

// setEndpoints sends each new connection to the Service to a random one of the nodes, as kube-proxy does.
func (w *world) setEndpoints(nodes []*harness.Node) error {
	var targets []string
	for i, n := range nodes {
		targets = append(targets, fmt.Sprintf("%d : %s", i, w.ip(n.Name)))
	}
	rules := fmt.Sprintf(`add table ip nat
		add chain ip nat service { type nat hook output priority -100; }
		flush chain ip nat service
		add rule ip nat service ip daddr %s dnat to numgen random mod %d map { %s }`, serviceIP, len(nodes), strings.Join(targets, ", "))
	return w.command(appHost, "nft", rules).Run()
}

// probeEndpoints keeps the Service's endpoints up to date, with the settings of the chart's readiness probe.
func (w *world) probeEndpoints() {
	const period, timeout, failureThreshold = 5 * time.Second, 5 * time.Second, 2
	var mu sync.Mutex
	failures := map[*harness.Node]int{}
	for _, n := range w.pool {
		w.every(period, func() {
			ctx, cancel := context.WithTimeout(w.T.Context(), timeout)
			defer cancel()
			status, _, _ := harness.Get(ctx, n, "/readyz")
			mu.Lock()
			defer mu.Unlock()
			failures[n]++
			if status == http.StatusOK {
				failures[n] = 0
			}
			ready := slices.DeleteFunc(slices.Clone(w.pool), func(n *harness.Node) bool { return failures[n] >= failureThreshold })
			if err := w.setEndpoints(ready); err != nil {
				w.T.Errorf("set the Service's endpoints to %v: %v", ready, err)
			}
		})
	}
}
