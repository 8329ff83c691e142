package disk

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// Scarce reports whether err was caused by a lack of file descriptors or memory. Such an error is
// temporary and does not indicate a disk failure.
func Scarce(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOMEM)
}

// The interval between attempts in RetryScarce, and the total time after which it gives up.
const (
	scarceRetry = 20 * time.Millisecond
	scarceLimit = 10 * time.Second
)

// RetryScarce calls do, and retries for up to ten seconds while it fails for lack of file
// descriptors or memory.
func RetryScarce(do func() error) error {
	for began := time.Now(); ; time.Sleep(scarceRetry) {
		if err := do(); !Scarce(err) || time.Since(began) > scarceLimit {
			return err
		}
	}
}
