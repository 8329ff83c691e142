package main

import (
	"encoding/json"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/holdfasttest"
)

type response struct {
	Settings map[string]string `json:"settings"`
	Age      string            `json:"settings_age"`
}

// startService runs an instance until the test ends, and returns a function that sends it a request.
func startService(t *testing.T, c *client.Client) (ask func() (colour string, age time.Duration)) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		err := new(service).run(t.Context(), c, listener, "test")
		if t.Context().Err() == nil {
			t.Errorf("the service has ended: %v", err)
		}
	})
	t.Cleanup(running.Wait)

	return func() (string, time.Duration) {
		reply, err := http.Get("http://" + listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer reply.Body.Close()
		var r response
		if err := json.NewDecoder(reply.Body).Decode(&r); err != nil {
			t.Fatal(err)
		}
		age, err := time.ParseDuration(r.Age)
		if err != nil {
			t.Fatal(err)
		}
		return r.Settings["colour"], age
	}
}

func TestService_KeepsItsSettingsWhileItsSiteIsCutOff(t *testing.T) {
	cluster := holdfasttest.Start(t, holdfasttest.Learner("east"))
	setColour := func(site, colour string) {
		if _, _, err := cluster.Client(site).Put(t.Context(), settingsPrefix+"colour", []byte(colour)); err != nil {
			t.Fatal(err)
		}
	}
	setColour("east", "green")
	ask := startService(t, cluster.Client("east"))
	ask()

	cluster.Cut("east")
	setColour(holdfasttest.Home, "blue")
	if colour, age := ask(); colour != "green" || age < time.Second {
		t.Fatalf("during the cut, the colour is %s with an age of %v", colour, age)
	}

	cluster.Heal("east")
	deadline := time.After(time.Minute)
	for colour, _ := ask(); colour != "blue"; colour, _ = ask() {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-deadline:
			t.Fatal("the service has not caught up")
		}
	}
}
