package pki

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestRenew_NamesLikelyCauseIfMemberHasNoTLS(t *testing.T) {
	token, err := authorities(t, secret).NewToken(command.RoleLearner, "east", time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	s := enrolledSource{cfg: &Config{
		Token:   token,
		Members: func() []string { return []string{"n1:8302"} },
		Dial: func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				_, _ = far.Read(make([]byte, maxEnrollBytes)) // the client's hello
				_ = far.Close()
			}()
			return near, nil
		},
	}}
	const want = "the certificate request to n1:8302 failed: that node closed the connection, probably because no voter runs with --tls auto yet"
	if _, err := s.renew(t.Context(), time.Now(), false); err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
