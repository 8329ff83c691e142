// Command go-service shows two common uses of Holdfast in a service. It caches its settings in
// memory, where they stay up to date and remain available during a cluster outage, and it elects
// one instance as the leader.
//
// For a secure cluster, pass https:// addresses, and set HOLDFAST_CA_FILE and HOLDFAST_TOKEN. Create the
// token with:
//
//	holdfast acl token create --read-prefix shop/settings/ --write-prefix shop/ --sessions
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
)

func main() {
	nodes := flag.String("holdfast", client.DefaultAddress, "comma-separated addresses of Holdfast nodes")
	listen := flag.String("listen", "127.0.0.1:8080", "address that this instance listens on")
	flag.Parse()
	tlsConfig, err := client.TLS{CAFile: os.Getenv("HOLDFAST_CA_FILE")}.Config()
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(client.Config{Addresses: strings.Split(*nodes, ","), TLS: tlsConfig, Token: os.Getenv("HOLDFAST_TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	err = new(service).run(ctx, c, listener, *listen)
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

const settingsPrefix = "shop/settings/"

type service struct {
	settings *client.Cache
	leading  atomic.Bool
}

func (s *service) run(ctx context.Context, c *client.Client, listener net.Listener, name string) (err error) {
	defer listener.Close()
	s.settings, err = c.Cache(ctx, settingsPrefix, client.CacheOptions{OnError: func(err error) {
		if err != nil {
			log.Print("cannot update the settings: ", err)
		}
	}})
	if err != nil {
		return err
	}
	defer s.settings.Close()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.Campaign(ctx, "shop/leader", name, client.LockOptions{}, s.lead) })
	server := &http.Server{Handler: s, ReadHeaderTimeout: 10 * time.Second}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	g.Go(func() error { return server.Serve(listener) })
	return g.Wait()
}

// lead does the work that only one instance may do at a time. It must return when ctx is done.
func (s *service) lead(ctx context.Context) error {
	s.leading.Store(true)
	defer s.leading.Store(false)
	<-ctx.Done()
	return nil
}

func (s *service) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	// All settings come from one view, so the response never shows half of a transaction.
	view, settings := s.settings.View(), map[string]string{}
	for r := range view.List(settingsPrefix) {
		settings[strings.TrimPrefix(r.Key, settingsPrefix)] = string(r.Value)
	}
	response := map[string]any{"leading": s.leading.Load(), "settings": settings, "settings_age": "unknown"}
	if age, known := view.Age(); known {
		response["settings_age"] = age.String()
	}
	_ = json.NewEncoder(w).Encode(response)
}
