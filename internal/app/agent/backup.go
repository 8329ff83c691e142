package agent

import (
	"encoding/json"
	"net"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// initialBackupFaults returns the conditions of the backup that a voter from holdfast init expects.
func (r *nodeRun) initialBackupFaults() []command.Condition {
	if r.cfg.ACL.Initial == nil {
		return nil
	}
	var (
		settings command.BackupSettings
		dropped  bool
	)
	d := r.info.disk.Load()
	err := r.info.read(func(v command.View) error {
		value, setAt, err := v.Setting(command.SettingBackup)
		if err != nil {
			return err
		}
		if len(value) > 0 {
			return json.Unmarshal(value, &settings)
		}
		// A rebuild makes the revisions jump, and drops the setting. Turning the backup off leaves it empty.
		dropped = v.Revision() >= command.MinJump && setAt == 0
		return nil
	})
	switch {
	case d == nil || err != nil: // an unreadable state is reported elsewhere
	case dropped && r.cfg.ACL.Initial.Backup != nil:
		return raise(condition.BackupNotResumed, condition.Cluster, command.BackupNotResumed)
	case backsUpToOwnDisk(d.state.Members(), settings.To, r.cfg.DataDir):
		return raise(condition.BackupOnDataDisk, condition.Cluster, command.BackupOnDataDisk)
	}
	return nil
}

// backsUpToOwnDisk reports whether a cluster's only member has the backup location on the file system
// of dataDir. Several members detect that by comparing their files, and one on a loopback address is a trial.
func backsUpToOwnDisk(members []command.Member, location, dataDir string) bool {
	if len(members) != 1 {
		return false
	}
	if host, _, _ := net.SplitHostPort(members[0].RaftAddr); host == "localhost" || net.ParseIP(host).IsLoopback() {
		return false
	}
	var backup, data syscall.Stat_t
	return syscall.Stat(strings.TrimPrefix(location, "file://"), &backup) == nil && syscall.Stat(dataDir, &data) == nil && backup.Dev == data.Dev
}
