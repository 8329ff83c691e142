//go:build linux

package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
)

var _ fault.Copies = (*Cluster)(nil)

// copyMembers returns stopped members on new hosts, with copies of the disks of the named ones. They are not in c.members.
func (c *Cluster) copyMembers(names ...string) (copies []*member, err error) {
	synctest.Wait() // no disk operation is in progress
	var addresses []string
	for _, m := range c.named(names) {
		c.copies++
		host := fmt.Sprintf("%s-copy%d", m.Name, c.copies)
		o := &member{Name: host, host: c.net.AddHost(host, m.host.Site), clock: newClock(), cfg: m.cfg}
		o.cfg.DataDir, o.cfg.HTTP, o.cfg.Raft = filepath.Join(c.dir, host), at(host, httpPort), at(host, nodePort)
		o.cfg.AdvertiseHTTP, o.cfg.AdvertiseRaft = o.cfg.HTTP, o.cfg.Raft
		if err := copyTree(m.cfg.DataDir, o.cfg.DataDir); err != nil {
			return nil, err
		}
		copies, addresses = append(copies, o), append(addresses, o.cfg.Raft)
	}
	for _, o := range copies {
		o.cfg.Join = addresses
	}
	return copies, nil
}

// startCopy runs a result of copyMembers. Raft's invariants do not cover it, and it may exit by itself.
func (c *Cluster) startCopy(m *member) error {
	log, err := os.OpenFile(filepath.Join(c.dir, m.Name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(context.Background())
	r := &run{process: m.host.Begin(), stop: stop, ended: make(chan struct{})}
	m.run = r
	go func() {
		defer close(r.ended)
		defer log.Close()
		r.err = agent.Run(ctx, m.cfg, agent.Host{Listen: r.process.Listen, Dial: r.process.Dial, Clock: m.clock, Log: log})
	}()
	return nil
}

// StartCopies implements fault.Copies.
func (c *Cluster) StartCopies(_ context.Context, age time.Duration, names ...string) (func(context.Context) error, error) {
	copies, err := c.copyMembers(names...)
	time.Sleep(age)
	for _, m := range copies {
		err = errors.Join(err, c.startCopy(m))
	}
	return func(context.Context) (err error) {
		for _, m := range copies {
			_ = c.stop(m) // a copy exits with an error
			err = errors.Join(err, os.RemoveAll(m.cfg.DataDir))
		}
		return err
	}, err
}
