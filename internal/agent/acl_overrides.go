package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// overridesPeriod is how often a member that cannot apply entries asks the leader whether tokens have changed.
const overridesPeriod = time.Second

// overridesFile is the file in the data directory in which a learner keeps its acl.Overrides.
const overridesFile = ".revocations"

// overridesRetry is the time between attempts to write overridesFile.
const overridesRetry = 5 * time.Second

// tokenMember implements acl.Member.
type tokenMember struct{ run *nodeRun }

func (m tokenMember) CannotApply() bool { return m.run.node.CannotApply() }

func (m tokenMember) OutdateSettings() { m.run.state.OutdateSettings() }

func (m tokenMember) CheckTokens(ctx context.Context, c acl.TokenCheck) (changes acl.TokenChanges, err error) {
	b, err := m.run.node.CheckTokens(ctx, bytesutil.MustJSON(c))
	if err == nil {
		err = json.Unmarshal(b, &changes)
	}
	return changes, err
}

// checkTokens implements node.Config.CheckTokens.
func checkTokens(v command.View, version string, req []byte) ([]byte, error) {
	var c acl.TokenCheck
	if err := json.Unmarshal(req, &c); err != nil {
		return nil, err
	}
	changes, err := c.Compare(v, version)
	if err != nil {
		return nil, err
	}
	return json.Marshal(changes)
}

// tokenRecords implements http.ACL.Records on a member.
func (r *nodeRun) tokenRecords(v command.View, hash string) (acl.Records, error) {
	return r.recovery.overrides.Records(tokenMember{r}, v, hash)
}

// refreshOverrides keeps revocations working while a member cannot apply entries. It returns when the run ends.
func (r *nodeRun) refreshOverrides() {
	if r.cfg.ACL.Enabled {
		retry.Every(r.ctx, overridesPeriod, func() { r.recovery.overrides.Refresh(r.ctx, tokenMember{r}) })
	}
}

// keepOverrides loads a learner's overrides from its data directory, and records their changes there
// until the run ends, as far as the disk allows.
func (r *nodeRun) keepOverrides() {
	if r.cfg.Role.MayVote() {
		return
	}
	overrides, owner, path := &r.recovery.overrides, r.info.self.ID, filepath.Join(r.cfg.DataDir, overridesFile)
	saved, err := os.ReadFile(path)
	if err == nil {
		err = overrides.Load(owner, saved)
		r.state.OutdateSettings()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("cannot read the recorded revocations, so this node may accept a deleted token until it has a link", "file", path, "error", err)
	}
	// The run does not wait for this goroutine, because the disk may hang.
	go func() {
		for warned := false; r.ctx.Err() == nil; {
			changed := overrides.Changed()
			var again <-chan time.Time
			if b := overrides.Encode(owner); !bytes.Equal(b, saved) {
				err := writeOverrides(path, b)
				if err == nil {
					saved = b
				} else if again = time.After(overridesRetry); !warned && b != nil {
					r.log.Warn("cannot record revocations, so this node may accept a deleted token if it restarts without a link", "error", err)
				}
				warned = err != nil
			}
			select {
			case <-changed:
			case <-again:
			case <-r.ctx.Done():
			}
		}
	}()
}

// writeOverrides replaces the file at path, or removes it if b is nil.
func writeOverrides(path string, b []byte) error {
	// No file may appear at the mount point of a disk that has gone.
	if _, err := os.Stat(filepath.Join(filepath.Dir(path), datadir.IdentityFile)); err != nil {
		return err
	}
	if b == nil {
		return os.RemoveAll(path)
	}
	return atomicfile.Write(path, path+".new", b, datadir.FileMode)
}
