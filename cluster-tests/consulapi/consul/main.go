// Command consul stands in for the program that Consul's test helper starts. It forwards requests
// to the Holdfast node at the address in CONSULAPI_NODE, and serves only the three routes that the
// helper polls before a test begins.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"time"
)

func main() {
	switch args := os.Args[1:]; {
	case len(args) > 0 && args[0] == "version":
		fmt.Println(`{"Version":"1.22.0"}`)
	case len(args) == 3 && args[0] == "agent" && args[1] == "-config-file":
		go exitWithParent(os.Getppid())
		log.Fatal(serve(args[2], os.Getenv("CONSULAPI_NODE")))
	default:
		log.Fatalf("the stand-in for consul does not support the arguments %q", args)
	}
}

// exitWithParent ends the process if the test crashes or is killed before it can send SIGINT.
func exitWithParent(parent int) {
	for range time.Tick(100 * time.Millisecond) {
		if os.Getppid() != parent {
			os.Exit(1)
		}
	}
}

// serve listens on the HTTP port from Consul's configuration file, and forwards requests to node.
func serve(configFile, node string) error {
	var config struct {
		NodeName string `json:"node_name"`
		Ports    struct{ HTTP int }
	}
	b, err := os.ReadFile(configFile)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, &config); err != nil {
		return fmt.Errorf("parse %s: %w", configFile, err)
	}
	if host, _, _ := net.SplitHostPort(node); !net.ParseIP(host).IsLoopback() {
		return fmt.Errorf("CONSULAPI_NODE must be a loopback address with a port, not %q", node)
	}

	canned := map[string]string{
		"/v1/agent/connect/ca/roots":         `{"ActiveRootID":"none","Roots":[{}]}`,
		"/v1/catalog/nodes":                  fmt.Sprintf(`[{"Node":%q}]`, config.NodeName),
		"/v1/health/node/" + config.NodeName: `[{"CheckID":"serfHealth"}]`,
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node})
	// A ServeMux would redirect some paths, which is for Holdfast to decide.
	handler := func(w http.ResponseWriter, r *http.Request) {
		if body, ok := canned[r.URL.Path]; ok {
			io.WriteString(w, body)
			return
		}
		proxy.ServeHTTP(w, r)
	}
	return http.ListenAndServe(fmt.Sprintf("127.0.0.1:%d", config.Ports.HTTP), http.HandlerFunc(handler))
}
