package atomicfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"syscall"
)

// ErrOwnership means that a file was not replaced, because its owner or group could no longer have read it.
var ErrOwnership = errors.New("this user cannot give a new file the same owner and group, who would lose access to it")

// Permissions holds the owner, group, mode and access list of a file or directory. It can be stored.
type Permissions struct {
	Path       string // names the entry in messages
	Mode       fs.FileMode
	UID, GID   uint32
	AccessList map[string]string
}

// ReadPermissions returns the permissions of the entry name, which info describes.
func ReadPermissions(dir Dir, name string, info fs.FileInfo) (*Permissions, error) {
	path := filepath.Join(dir.Name(), name)
	list, err := readAccessList(path)
	if err != nil {
		return nil, fmt.Errorf("cannot keep the access list: %w", err)
	}
	owner := info.Sys().(*syscall.Stat_t)
	return &Permissions{Path: path, Mode: info.Mode() & (fs.ModePerm | fs.ModeSetgid), UID: owner.Uid, GID: owner.Gid, AccessList: list}, nil
}

// accessListAttribute is the extended attribute in which Linux keeps an access list.
const accessListAttribute = "system.posix_acl_access"

// HasAccessList reports whether the mode describes only a part of the rights.
func (p *Permissions) HasAccessList() bool { return p.AccessList[accessListAttribute] != "" }

// Apply gives f the permissions, as far as o does not override them.
func (p *Permissions) Apply(f *os.File, o Options) error {
	mode := cmp.Or(o.Mode, p.Mode)
	if o.Privacy == Secret && mode&0o007 != 0 {
		mode &= 0o700
	}
	ownerKept, groupKept := keepOwner(f, p.UID, p.GID)
	groupLosesAccess := !groupKept && mode&0o044 == 0o040
	ownerLosesAccess := !ownerKept && p.UID != 0 && mode&0o044 == 0
	if groupLosesAccess || ownerLosesAccess {
		return ErrOwnership
	}
	if !groupKept { // The rights of the old group must not pass to another one.
		mode &= 0o707 | mode&0o007<<3
	}
	if !ownerKept && o.Confirm != nil && !readsWithoutOwning(p, mode) {
		if err := o.Confirm(fmt.Sprintf("replacing %s takes it from user %d, who may then be unable to read it", p.Path, p.UID)); err != nil {
			return err
		}
	} else if (!ownerKept || !groupKept) && o.Warn != nil {
		o.Warn(fmt.Sprintf("%s belonged to %d:%d, which this user cannot keep; check that its readers still have access", p.Path, p.UID, p.GID))
	}
	if err := writeAccessList(f, p.AccessList); err != nil {
		return fmt.Errorf("cannot keep the access list: %w", err)
	}
	return f.Chmod(mode)
}

// readsWithoutOwning reports whether a file's owner is known to be able to read another user's file with the same group and the given mode.
func readsWithoutOwning(file *Permissions, mode fs.FileMode) bool {
	if file.UID == 0 || mode&0o004 != 0 {
		return true
	}
	owner, err := user.LookupId(fmt.Sprint(file.UID))
	if err != nil {
		return false
	}
	groups, _ := owner.GroupIds()
	return mode&0o040 != 0 && slices.Contains(groups, fmt.Sprint(file.GID))
}

// keepOwner gives f an owner and a group, as far as this user may. Only root can give a file away.
func keepOwner(f *os.File, uid, gid uint32) (ownerKept, groupKept bool) {
	info, err := f.Stat()
	if err != nil {
		return false, false
	}
	is := info.Sys().(*syscall.Stat_t)
	groupKept = is.Gid == gid || f.Chown(-1, int(gid)) == nil
	return is.Uid == uid || f.Chown(int(uid), -1) == nil, groupKept
}

// RedirectedMode returns the mode for an empty file that a shell has opened for secret output. A new file
// becomes private. An earlier one keeps its permissions, unless it is open to all users.
func RedirectedMode(f *os.File, info fs.FileInfo) fs.FileMode {
	umask := syscall.Umask(0o077) // It can only be read by setting it.
	syscall.Umask(umask)
	mode, existed := info.Mode().Perm(), wasTruncated(f)
	public := mode&0o007 != 0
	switch {
	case existed && !public:
		return mode
	case !public && (mode != 0o666&^fs.FileMode(umask) || hasAccessList(f)): // Timestamps may be coarse or missing.
		return mode
	case existed && (hasAccessList(f) || int(info.Sys().(*syscall.Stat_t).Gid) != os.Getegid()):
		return mode & 0o770
	}
	return mode & 0o700
}
