package atomicfile

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A lack of file descriptors is retried, but an I/O error is not.
func TestRetryScarce_RetriesOnlyResourceErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			err   error
			lasts time.Duration // how long the error persists
			want  error
		}{
			{&os.PathError{Op: "open", Err: syscall.EMFILE}, time.Second, nil},
			{syscall.ENFILE, time.Second, nil},
			{syscall.EMFILE, time.Hour, syscall.EMFILE},
			{syscall.EIO, time.Second, syscall.EIO},
		} {
			began := time.Now()
			err := RetryScarce(func() error {
				if time.Since(began) < c.lasts {
					return c.err
				}
				return nil
			})
			if took := time.Since(began); !errors.Is(err, c.want) || took > 2*10*time.Second {
				t.Errorf("%v for %v: %v after %v", c.err, c.lasts, err, took)
			}
		}
	})
}
