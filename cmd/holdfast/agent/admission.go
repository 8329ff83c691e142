package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// nodeAdmission implements pki.Admission on this node's replica of the state.
type nodeAdmission struct {
	info *nodeInfo

	mu       sync.Mutex
	loaded   bool              // guarded by mu
	version  uint64            // guarded by mu: State.SettingsChanged when lockouts was read
	lockouts []command.Lockout // guarded by mu
}

// currentLockouts returns the lockouts. If the state cannot be read, it returns the last known ones with the error.
func (a *nodeAdmission) currentLockouts() ([]command.Lockout, error) {
	state := a.info.state()
	if state == nil {
		return nil, nil
	}
	version := state.SettingsChanged()
	a.mu.Lock()
	known, fresh := a.lockouts, a.loaded && a.version == version
	a.mu.Unlock()
	if fresh {
		return known, nil
	}
	var lockouts []command.Lockout
	if err := a.info.read(func(v command.View) (err error) { lockouts, err = command.Lockouts(v); return err }); err != nil {
		return known, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.loaded, a.version, a.lockouts = true, version, lockouts
	return lockouts, nil
}

// CheckNode implements pki.Admission. It ignores read errors, because a node whose state is corrupt
// needs its peers for the repair.
func (a *nodeAdmission) CheckNode(c command.Credential, e command.Enrollment) error {
	lockouts, _ := a.currentLockouts()
	var rejection error
	for _, l := range lockouts {
		if covered := l.Covers(c, e); covered && l.MayCoverReplacement(c, e, lockouts) { // ErrRemoved would erase an edge.
			rejection = command.ErrWrongCertificate.With("%s was locked out at %s, and the certificate of %s is older: if it is a replacement, restart it with a new join token",
				l.Name(), l.Time.Format(time.RFC3339), c.Node)
		} else if covered {
			return command.ErrRemoved.With("%s was locked out at %s, and the certificate of %s is older: the node needs a new join token or certificate",
				l.Name(), l.Time.Format(time.RFC3339), c.Node)
		}
	}
	_ = a.info.read(func(v command.View) error {
		if removed, _ := v.WasRemoved(c.Node); removed || isRemovedEdge(v, c.Node) || isRemovedEdge(v, e.Predecessor) {
			rejection = command.ErrRemoved.With("%s", c.Node)
		} else if tokenRevoked(v, c, e) {
			rejection = command.ErrRemoved.With("join token %s was revoked before %s joined: the node needs an empty data directory and a new join token",
				e.Token, c.Node)
		} else if e.Predecessor != "" {
			removed, _ := v.WasRemoved(e.Predecessor)
			members, _ := v.Members()
			if removed && !slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == c.Node }) {
				// The certificate was obtained with the certificate of a removed member, and its
				// holder is not a member yet. A node that replaces the removed member is briefly in
				// this state, so do not return ErrRemoved, which is final.
				rejection = command.ErrWrongCertificate.With("the certificate of %s was obtained with the certificate of %s, which was removed",
					c.Node, e.Predecessor)
			}
		}
		return nil
	})
	return rejection
}

func isRemovedEdge(v command.View, id string) bool {
	r, _ := command.ReadEdge(v, command.NameOfID(id)) // an unreadable record describes no edge
	return r.CheckRemoved(id) != nil
}

// isEdge implements pki.Config.IsEdge.
func (a *nodeAdmission) isEdge(id string) (registered bool) {
	_ = a.info.read(func(v command.View) error {
		r, err := command.ReadEdge(v, command.NameOfID(id))
		registered = id != "" && r.ID == id
		return err
	})
	return registered
}

// tokenRevoked reports whether a certificate is invalid because the join token that was used to
// obtain it has been revoked.
func tokenRevoked(v command.View, c command.Credential, e command.Enrollment) bool {
	if e.Token == "" {
		return false
	}
	var record command.JoinTokenRecord
	value, _, err := v.Setting(command.SettingsOfJoinTokens + e.Token)
	return err == nil && json.Unmarshal(value, &record) == nil && record.Covers(c, e)
}

// LatestLockout implements pki.Admission.
func (a *nodeAdmission) LatestLockout() (latest time.Time, err error) {
	if a.info.disk.Load() == nil && a.info.identity.ClusterID != "" {
		return latest, fmt.Errorf("%w: it is starting", pki.ErrTryElsewhere)
	}
	lockouts, err := a.currentLockouts()
	if err != nil {
		return latest, fmt.Errorf("%w: %w", pki.ErrTryElsewhere, err)
	}
	for _, l := range lockouts {
		if l.Time.After(latest) {
			latest = l.Time
		}
	}
	return latest, nil
}

// UseToken implements pki.Admission. Reusable tokens are checked against the local replica, so that they work while
// there is no leader.
func (a *nodeAdmission) UseToken(ctx context.Context, t command.JoinTokenRecord) error {
	var lockouts []command.Lockout
	var records []command.JoinTokenRecord
	err := a.info.read(func(v command.View) (err error) {
		if lockouts, err = command.Lockouts(v); err == nil {
			records, err = command.JoinTokenRecords(v)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w: %w", pki.ErrTryElsewhere, err)
	}
	if l, revoked := t.RevokedBy(lockouts); revoked {
		return fmt.Errorf("the join token was revoked when %s was locked out at %s: create a new one with the current version of holdfast",
			l.Name(), l.Time.Format(time.RFC3339))
	}
	if slices.ContainsFunc(records, func(r command.JoinTokenRecord) bool { return r.ID == t.ID && r.Revoked }) {
		return fmt.Errorf("join token %s was revoked", t.ID)
	}
	if !t.SingleUse {
		return nil
	}
	n := a.info.node.Load()
	if n == nil {
		return fmt.Errorf("%w: it is starting", pki.ErrTryElsewhere)
	}
	if err = n.RecordJoinToken(ctx, t); err != nil && !errors.Is(err, command.ErrWrongCertificate) {
		return fmt.Errorf("%w: record the use of the join token: %w", pki.ErrTryElsewhere, err)
	}
	return err
}
