//go:build !linux

package agentcmd

// WithTimerSlack returns run unchanged, because only Linux has timer slack.
func WithTimerSlack(run Runner) Runner { return run }
