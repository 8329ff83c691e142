package cli

import (
	"fmt"
	"io"
	"sync"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// retryWarner reports the failures of a step that a command keeps retrying, once for each cause.
type retryWarner struct {
	w      io.Writer
	prefix string

	mu           sync.Mutex
	last         string // the cause of the last warning; guarded by mu
	failing      bool   // guarded by mu
	owesRecovery bool   // reportKeys has held back its report of a recovery; guarded by mu
}

// warn prints err, unless the last warning had the same cause. The text of an outage changes with its
// duration and with the node that responds, so only its code counts.
func (r *retryWarner) warn(err error) {
	text := cliutil.Explain(err)
	cause := text
	if cliutil.IsUnavailable(err) {
		cause = cliutil.ErrorCode(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if cause != r.last {
		fmt.Fprintf(r.w, "warning: %s%s\n", r.prefix, text)
	}
	r.last, r.failing = cause, true
}

// succeeded makes the next failure print a warning again.
func (r *retryWarner) succeeded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.owesRecovery {
		reportKeys(r.w)(client.FollowerHealth{})
	}
	r.last, r.failing, r.owesRecovery = "", false, false
}

// reportKeys is like the function of that name. While the step fails, the recovery of a node does not make the
// output current, so the report waits for the step, and the step's warning is repeated.
func (r *retryWarner) reportKeys(h client.FollowerHealth) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.owesRecovery = r.failing && h.Err == nil && !h.Stale; r.owesRecovery {
		r.last = ""
	} else {
		reportKeys(r.w)(h)
	}
}
