package health

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/condition"
)

const (
	// rejectionMemory is how long a rejected node stays listed after its last attempt.
	rejectionMemory = 2 * time.Minute
	// duplicateMemory only spans the pause between two handshakes of a running duplicate.
	duplicateMemory = 8 * time.Second
	maxRejections   = 5
)

// Rejections remembers the nodes that this node has recently refused to admit. Its zero value is ready.
type Rejections struct {
	mu   sync.Mutex
	list []rejection
}

type rejection struct {
	command.Condition
	expires time.Time
}

// Note records a rejection. The name and the site are only the claims of the rejected node.
func (r *Rejections) Note(name, site string, err error) {
	if name == condition.Cluster.Name || !siterules.NamePattern.MatchString(name) || !siterules.NamePattern.MatchString(site) {
		return
	}
	kind, memory := condition.JoinRejected, rejectionMemory
	if errors.Is(err, command.ErrWrongIdentity) {
		kind, memory = condition.MemberCopied, duplicateMemory
	}
	c := kind.At(condition.Node(name, site), "%.300s", err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.IndexFunc(r.list, func(o rejection) bool { return o.Subject == name }); i >= 0 {
		r.list[i] = rejection{c, time.Now().Add(memory)}
	} else if len(r.list) < maxRejections {
		r.list = append(r.list, rejection{c, time.Now().Add(memory)})
	}
}

// Conditions returns a condition for each recent rejection.
func (r *Rejections) Conditions() (list []command.Condition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.DeleteFunc(r.list, func(o rejection) bool { return time.Now().After(o.expires) })
	for _, o := range r.list {
		list = append(list, o.Condition)
	}
	return list
}
