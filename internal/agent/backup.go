package agent

import (
	"encoding/json"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// backupWatchPeriod is how often a voter from holdfast init calls backupProblem.
const backupWatchPeriod = time.Second

// watchBackup keeps r.backupWatch current until the run ends. A single voter sends no reports, so the
// first request for its status would otherwise get an outdated result.
func (r *nodeRun) watchBackup() {
	for r.cfg.ACL.Initial != nil && retry.Sleep(r.ctx, backupWatchPeriod) {
		r.backupWatch.problem(r.cfg.DataDir, r.backupProblem)
	}
}

// backupProblem returns command.BackupNotResumed, command.BackupOnDataDisk or "".
func (r *nodeRun) backupProblem(dataDir string) string {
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
		return command.BackupNotResumed
	case backsUpToOwnDisk(d.state.Members(), settings.To, dataDir):
		return command.BackupOnDataDisk
	}
	return ""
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
