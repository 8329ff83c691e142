//go:build linux

package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/store/datadir"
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

// StartCopyFirst implements fault.Copies.
func (c *Cluster) StartCopyFirst(ctx context.Context, lead time.Duration, name string) (func(context.Context) error, error) {
	m := c.member(name)
	if err := c.stop(m); err != nil {
		return nil, err
	}
	removeCopy, err := c.StartCopies(ctx, 0, name)
	time.Sleep(lead)
	c.reverted = true // the copy has become the member, so the member's own disk is outdated
	if c.onStateLoss != nil {
		c.onStateLoss(name)
	}
	c.startRun(m, true)
	return func(ctx context.Context) error {
		err := removeCopy(ctx)
		if ended := c.stop(m); !errors.Is(ended, command.ErrNameInUse) {
			err = errors.Join(err, ended)
		}
		err = errors.Join(err, os.RemoveAll(filepath.Join(m.cfg.DataDir, datadir.CopyFile))) // The other host is gone for good.
		c.start(m)
		return err
	}, err
}

// duplicateTime is how long a duplicate may be reported after it has gone.
const duplicateTime = 15 * time.Second

// conditions returns the conditions that a member lists and that satisfy the predicate, as an error.
func (c *Cluster) conditions(ctx context.Context, m *member, counts func(command.Condition) bool) error {
	body, err := c.do(ctx, m, "GET", "/v1/conditions", nil)
	if err != nil {
		return err
	}
	var all command.Conditions
	err = json.Unmarshal(body, &all)
	for _, found := range all.Conditions {
		if counts(found) {
			err = errors.Join(err, fmt.Errorf("%s lists %s: %s", m.Name, found.Code, found.Cause))
		}
	}
	return err
}

// isTrouble reports whether a condition is more than advice on the cluster's setup. The workload's journal ends with the workload.
func isTrouble(c command.Condition) bool {
	ended := condition.JournalFailing.Is(c) && c.Subject == workload.JournalName
	return c.Severity != command.SeverityNote && !condition.SecretAtEdge.Is(c) && !ended
}

// checkAfterCopies checks that copies and moves have left no condition. Other faults may leave their own.
func (c *Cluster) checkAfterCopies(ctx context.Context, steps []fault.Step) error {
	counts, copied := isTrouble, false
	for _, step := range steps {
		if slices.Contains([]string{"copy-one", "copy-majority", "copy-home", "copy-first", "move"}, step.Fault.Name) {
			copied = true
		} else {
			counts = condition.MemberCopied.Is
		}
	}
	if !copied || c.conditions(ctx, c.members[0], counts) == nil {
		return nil
	}
	time.Sleep(duplicateTime)
	return c.conditions(ctx, c.members[0], counts)
}
