package backup

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal/journaltest"
	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// fakeLeader holds the backup's lease and its last acknowledgement.
type fakeLeader struct {
	mu     sync.Mutex
	holder string
	ends   time.Time
	ack    command.JournalAck
}

// fakeMember is a Node. If it hangs, it never starts a base snapshot.
type fakeMember struct {
	Node
	*fakeLeader
	cluster *journaltest.Cluster
	name    string
	hangs   bool
}

func (m fakeMember) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	if m.hangs && o.Mode == command.ReadConsistent {
		<-ctx.Done()
		return command.ReadInfo{}, ctx.Err()
	}
	return m.cluster.Read(ctx, o, fn)
}

// Claim prefers the members that hang, as the leader does if they are learners.
func (m fakeMember) Claim(context.Context, string, []byte) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if vacant := time.Since(m.ends); m.holder != m.name && (vacant < 0 || (!m.hangs && vacant < 3*time.Second)) {
		return false, nil
	}
	m.holder, m.ends = m.name, time.Now().Add(tasklease.Duration)
	return true, nil
}

func (m fakeMember) TaskLeases(context.Context) ([]command.TaskLease, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return []command.TaskLease{{Name: leaseName, Node: m.holder, Held: time.Now().Before(m.ends)}}, nil
}

func (m fakeMember) AckJournal(ctx context.Context, _ string, ack command.JournalAck) (uint64, error) {
	m.mu.Lock()
	m.ack = ack
	m.mu.Unlock()
	retry.Sleep(ctx, time.Second)
	return 0, nil
}

func (m fakeMember) Journals(context.Context) ([]command.Journal, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return []command.Journal{{Name: command.BackupJournal, JournalAck: m.ack}}, nil
}

func TestServiceRun_PassesTheBackupOnUntilAMemberDoesNotHang(t *testing.T) {
	for _, c := range []struct {
		hanging []string
		works   time.Duration // by when the backup is healthy, or 0 if never
	}{{[]string{"a"}, 70 * time.Second}, {[]string{"a", "b"}, 130 * time.Second}, {[]string{"a", "b", "c"}, 0}} {
		synctest.Test(t, func(t *testing.T) {
			cluster, leader := journaltest.NewCluster(t, "cafe0001"), &fakeLeader{ends: time.Now()}
			settings := command.BackupSettings{To: t.TempDir(), BaseEvery: "24h", Keep: "24h", CheckAt: "03:00"}
			cluster.Do(&command.SettingPut{Name: command.SettingBackup, Value: bytesutil.MustJSON(settings)})
			names := []string{"a", "b", "c"}
			for _, name := range names {
				cluster.Do(&command.MemberSet{Member: command.Member{ID: name, Name: name, Role: command.RoleVoter}})
			}
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			for _, name := range names {
				m := fakeMember{fakeLeader: leader, cluster: cluster, name: name, hangs: slices.Contains(c.hanging, name)}
				running.Go(func() { New(m, cluster.State, time.Now, hclog.NewNullLogger()).Run(ctx, name) })
			}
			for began := time.Now(); time.Since(began) < 5*time.Minute; <-time.After(time.Second) {
				all, _ := fakeMember{fakeLeader: leader}.Journals(ctx)
				switch ack, at := all[0].JournalAck, time.Since(began); {
				case c.works > 0 && at >= c.works && (ack.Problem != "" || ack.Durable.Revision != cluster.Revision()),
					at >= time.Minute && ack.Durable.Revision == 0 && !ack.Hung:
					t.Fatalf("%v hang, after %v: %+v", c.hanging, at, ack)
				}
			}
		})
	}
}
