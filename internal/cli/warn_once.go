package cli

import (
	"fmt"
	"io"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// retryWarner reports the failures of a step that a command keeps retrying, once for each cause.
type retryWarner struct {
	w      io.Writer
	prefix string
	last   string // the cause of the last warning
}

// warn prints err, unless the last warning had the same cause. The text of an outage changes with its
// duration and with the node that responds, so only its code counts.
func (r *retryWarner) warn(err error) {
	text := cliutil.Explain(err)
	cause := text
	if isUnavailable(err) {
		cause = cliutil.ErrorCode(err)
	}
	if cause != r.last {
		fmt.Fprintf(r.w, "warning: %s%s\n", r.prefix, text)
	}
	r.last = cause
}

// succeeded makes the next failure print a warning again.
func (r *retryWarner) succeeded() { r.last = "" }
