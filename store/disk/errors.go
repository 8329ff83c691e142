package disk

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// Plain strips the operation and path from an *os.PathError, for use in messages that already name
// both. It returns other errors unchanged.
func Plain(err error) error {
	if pe, ok := errors.AsType[*os.PathError](err); ok {
		return pe.Err
	}
	return err
}

// PlainCause returns the text of Plain(err) as a single line.
func PlainCause(err error) string { return strings.Join(strings.Fields(Plain(err).Error()), " ") }

// remedies holds advice for system errors that are not specific to one file.
var remedies = []struct {
	remedy string
	errs   []unix.Errno
}{
	{"mount its file system read-write, and check the disk if the system remounted it read-only", []unix.Errno{unix.EROFS}},
	{"check the disk", []unix.Errno{unix.EIO, unix.ENXIO, unix.ENODEV, unix.ESTALE, unix.EBADMSG}},
	{"free space on its disk, or enlarge it", []unix.Errno{unix.ENOSPC, unix.EDQUOT}},
	{"raise the open file limit (ulimit -n, or LimitNOFILE= in systemd)", []unix.Errno{unix.EMFILE}},
	{"raise the system-wide open file limit (sysctl fs.file-max)", []unix.Errno{unix.ENFILE}},
	{"raise the address space limit (ulimit -v, or LimitAS= in systemd), or free memory", []unix.Errno{unix.ENOMEM}},
}

// Remedy returns advice for an error that is caused by the machine rather than by the file being
// accessed. After such an error the file may well be intact, and should be left in place. Remedy
// returns "" for any other error.
func Remedy(err error) string {
	for _, r := range remedies {
		for _, errno := range r.errs {
			// bbolt keeps only the text of some errors, such as a failure to grow a file.
			if errors.Is(err, errno) || (err != nil && strings.HasSuffix(err.Error(), ": "+errno.Error())) {
				return r.remedy
			}
		}
	}
	return ""
}

// sandboxed matches the errors that ProtectSystem=, ProtectHome= and PrivateTmp= cause. Some libraries keep only an error's text.
var sandboxed = regexp.MustCompile(`read-only file system| /(home|root)\b.*permission denied| (/var)?/tmp/.*no such file`)

// ExplainSandbox adds advice to an error that the sandbox of a systemd service may have caused.
func ExplainSandbox(err error) error {
	if err == nil || os.Getenv("NOTIFY_SOCKET") == "" || !sandboxed.MatchString(err.Error()) {
		return err
	}
	return fmt.Errorf("%w (the cause may be systemd's sandbox, which hides /home, /root and /tmp, and allows writes only below ReadWritePaths=; "+
		"see docs/operate/configure.md)", err)
}
