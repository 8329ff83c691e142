package backup

import (
	"cmp"
	"encoding/json"
	"net"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// InitialConditions returns the conditions of the backup that a voter from holdfast init expects. initial is nil
// if its configuration has no backup.
func InitialConditions(v command.View, initial *command.BackupSettings, dataDir string) ([]command.Condition, error) {
	var settings command.BackupSettings
	members, membersErr := v.Members()
	value, setAt, err := v.Setting(command.SettingBackup)
	if err = cmp.Or(err, membersErr); err == nil && len(value) > 0 {
		err = json.Unmarshal(value, &settings)
	}
	var l condition.List
	switch {
	case err != nil:
	// A rebuild makes the revisions jump, and drops the setting. Turning the backup off leaves it empty.
	case initial != nil && len(value) == 0 && setAt == 0 && v.Revision() >= command.MinJump:
		l.Add(condition.BackupNotResumed, condition.Cluster, "%s", command.BackupNotResumed)
	case backsUpToOwnDisk(members, settings.To, dataDir):
		l.Add(condition.BackupOnDataDisk, condition.Cluster, "%s", command.BackupOnDataDisk)
	}
	return l, err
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
