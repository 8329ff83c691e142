package client

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

func TestHealthReporter_ReportsEachNewCause(t *testing.T) {
	causes := map[rune]error{
		'r': &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED},
		'u': &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}},
		'x': &tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.Expired}},
		'a': &net.OpError{Op: "remote error", Err: tls.AlertError(45)},
		'h': hangError("no sign of life"),
		'e': io.EOF,
	}
	// Each letter is the failure of one second.
	for failures, want := range map[string]string{
		"rrrrrrrr":   "r",
		"rruuxxaa":   "ruxa",
		"hehehehe":   "h",
		"rurururu":   "ru",
		"uurruuuuuu": "uru",
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []rune
			var current rune
			c, _ := New(Config{OnHealth: func(FollowerHealth) { got = append(got, current) }})
			f := c.newTracker("", "")
			for _, current = range failures {
				c.health.set(f, FollowerHealth{Err: &UnreachableError{Tries: []Try{{Address: "a", Err: causes[current]}}}})
				retry.Sleep(t.Context(), time.Second)
			}
			if !slices.Equal(got, []rune(want)) {
				t.Errorf("%s: got the reports %s, want %s", failures, string(got), want)
			}
		})
	}
}
