//go:build linux

package sim

import (
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
)

func TestLearner_GetsRevocationsFromAPromotedSiteThatItCannotFollow(t *testing.T) {
	for _, fault := range []string{"read-only", "ahead", "read-only and ahead"} {
		t.Run(fault, func(t *testing.T) {
			p := plan{sites: map[string]int{"east": 2, "west": 1}, edit: func(c *agent.Config) { c.ACL = agent.ACL{Enabled: true, Allow: true} }}
			withPair(t, p, plan{}, func(t *testing.T, a, _ *side) {
				voter, east, learner := a.members[0], a.members[1:3], a.members[3]
				admin, _, err := a.kv.BootstrapACL(a.ctx, "")
				a.must(err)
				token, _, err := a.as(admin.SecretID).PutToken(a.ctx, client.Token{})
				a.must(err)
				a.write("k=1")
				time.Sleep(5 * time.Second)
				a.must(a.kill(east...))
				if strings.Contains(fault, "ahead") {
					_, _, err = a.only(voter.Name, "").Put(a.ctx, "k", []byte("lost"))
					a.must(err)
					time.Sleep(5 * time.Second)
				}
				a.must(a.kill(voter, learner))
				dir := learner.cfg.DataDir
				if strings.Contains(fault, "read-only") {
					if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
						t.Skipf("SKIPPED: a mount needs root: %v", err)
					}
					defer func() { a.must(unix.Unmount(dir, unix.MNT_DETACH)) }()
					a.must(unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
				}
				a.start(east[1])
				time.Sleep(15 * time.Second)
				seed := a.only(east[1].Name, admin.SecretID)
				promotion, _, err := seed.PromoteSite(a.ctx, "east", "", false)
				a.must(err)
				_, _, err = seed.PromoteSite(a.ctx, "east", promotion.Confirm, false)
				a.must(err)
				a.start(east[0]) // it is not the leader, but the learner asks it first
				time.Sleep(15 * time.Second)
				a.start(learner)
				time.Sleep(15 * time.Second)

				read := func(with client.Token) error {
					_, _, err := a.only(learner.Name, with.SecretID).Get(a.ctx, "k", client.Stale())
					return err
				}
				a.must(read(token))
				_, err = seed.DeleteToken(a.ctx, token.AccessorID)
				a.must(err)
				time.Sleep(3 * time.Second)
				if err := read(token); err == nil || !strings.Contains(err.Error(), "ACL not found") {
					t.Errorf("a read with the deleted token: %v", err)
				}
				a.must(read(admin))
			})
		})
	}
}
