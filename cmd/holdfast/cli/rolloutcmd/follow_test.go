package rolloutcmd

import (
	"crypto/tls"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestIsTemporary_TellsAnOutageFromAnUntrustedCertificate(t *testing.T) {
	for cause, want := range map[error]bool{syscall.ECONNREFUSED: true, &tls.CertificateVerificationError{}: false} {
		if got := isTemporary(&client.UnreachableError{Tries: []client.Try{{Err: cause}}}); got != want {
			t.Errorf("%T: got %t", cause, got)
		}
	}
}

func TestProgress_PrintsOnlyNews(t *testing.T) {
	var p progress
	for _, step := range []struct {
		second, wave, applied int
		reason                string
		printed               bool
	}{
		{0, 1, 0, "waiting", true},
		{1, 1, 1, "baking for 1m10s", false},
		{10, 1, 1, "baking for 1m1s", true},
		{60, 1, 1, "baking for 11s", false},
		{70, 1, 2, "baking for 1s", true},
		{71, 2, 2, "waiting", true},
	} {
		r := command.Rollout{State: command.RolloutRunning, Wave: step.wave, Reason: step.reason, Counts: map[command.SiteState]int{command.SiteApplied: step.applied}}
		if line := p.next(r, time.Unix(int64(step.second), 0)); (line != "") != step.printed {
			t.Errorf("%+v: got %q", step, line)
		}
	}
}
