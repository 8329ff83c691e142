package disk

import (
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Plain drops the operation and path of a system error: the sentence
// around it names both already.
func Plain(err error) error {
	var pe *os.PathError
	if errors.As(err, &pe) {
		return pe.Err
	}
	return err
}

// PlainCause is the text of that, in one line.
func PlainCause(err error) string { return strings.Join(strings.Fields(Plain(err).Error()), " ") }

// remedies are for what the system refuses whichever file it is asked for.
var remedies = []struct {
	remedy string
	errs   []unix.Errno
}{
	{"mount its file system for writing, and check the disk if the system has made that read-only", []unix.Errno{unix.EROFS}},
	{"check the disk", []unix.Errno{unix.EIO, unix.ENXIO, unix.ENODEV, unix.ESTALE, unix.EBADMSG}},
	{"free space on its disk, or enlarge it", []unix.Errno{unix.ENOSPC, unix.EDQUOT}},
	{"raise the limit of open files (ulimit -n, LimitNOFILE= of systemd)", []unix.Errno{unix.EMFILE}},
	{"raise the system's limit of open files (sysctl fs.file-max)", []unix.Errno{unix.ENFILE}},
	{"lift the limit of address space (ulimit -v, LimitAS= of systemd), or free memory", []unix.Errno{unix.ENOMEM}},
}

// Remedy is what to do about an error that speaks of the machine, and not of the file it was met
// at: that may be whole, and is to stay where it is. It is empty for any other error.
func Remedy(err error) string {
	for _, r := range remedies {
		for _, errno := range r.errs {
			// bbolt keeps only the text of some errors, such as that of growing a file.
			if errors.Is(err, errno) || err != nil && strings.HasSuffix(err.Error(), ": "+errno.Error()) {
				return r.remedy
			}
		}
	}
	return ""
}
