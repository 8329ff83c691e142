package security

import (
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const (
	// maxWorkloadTokens limits the tokens of one workload, so that a login loop cannot fill the state.
	// All pods of a Kubernetes service account are one workload.
	maxWorkloadTokens = 10_000
	// maxWorkloads limits the workloads that a workloadLimit remembers. A full one is emptied.
	maxWorkloads = 1 << 16
)

// workloadLimit enforces maxWorkloadTokens on the leader. Counting a workload's tokens reads them
// all, so it counts them once, and again only when the logins since then may have reached the limit.
// The zero value is ready to use.
type workloadLimit struct {
	mu sync.Mutex
	// term is the Raft term of the counts. In another term, another leader may have served logins.
	term uint64           // guarded by mu
	room map[workload]int // the number of logins that need no count; guarded by mu
}

type workload struct{ method, subject string }

// admit returns command.ErrBusy if the workload of t, which is about to be created, is at its limit.
func (l *workloadLimit) admit(r acl.Records, term uint64, t *acl.Token) error {
	w := workload{t.AuthMethod, t.Workload}
	if l.take(w, term) {
		return nil
	}
	n, err := acl.CountLogins(r, t.AuthMethod, t.Workload)
	if err != nil {
		return err
	}
	if n >= maxWorkloadTokens {
		return command.ErrBusy.With("%s of tokens: it already has %d; reuse tokens, or log out", command.OverShare, n).Because(command.ReasonOverShare)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.room == nil || l.term != term || len(l.room) >= maxWorkloads {
		l.room, l.term = map[workload]int{}, term
	}
	l.room[w] = maxWorkloadTokens - n - 1
	return nil
}

// take uses up one of the logins that need no count, and reports whether there was one.
func (l *workloadLimit) take(w workload, term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term != term || l.room[w] == 0 {
		return false
	}
	l.room[w]--
	return true
}
