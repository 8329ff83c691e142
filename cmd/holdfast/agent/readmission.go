package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// Readmitted implements pki.Readmissions.
func (a *nodeAdmission) Readmitted(ctx context.Context, e command.ExpiredNode) (bool, error) {
	n := a.info.node.Load()
	if n == nil {
		return false, fmt.Errorf("%w: it is starting", pki.ErrTryElsewhere)
	}
	ok, err := n.CheckReadmitted(ctx, e)
	if err != nil && !errors.Is(err, command.ErrWrongCertificate) {
		err = fmt.Errorf("%w: ask the leader for a readmission: %w", pki.ErrTryElsewhere, err)
	}
	return ok, err
}

// forgetTimeout limits how long the response to a certificate request waits for the leader in Renewed.
const forgetTimeout = time.Second

// Lockouts implements pki.Readmissions.
func (a *nodeAdmission) Lockouts() ([]command.Lockout, error) { return a.currentLockouts() }

// Renewed implements pki.Readmissions.
func (a *nodeAdmission) Renewed(ctx context.Context, id string) {
	var recorded uint64
	name := command.NameOfID(id)
	_ = a.info.read(func(v command.View) (err error) {
		_, recorded, err = v.Setting(command.SettingsOfExpiredNodes + name)
		return err
	})
	if n := a.info.node.Load(); n != nil && recorded > 0 {
		ctx, cancel := context.WithTimeout(ctx, forgetTimeout)
		defer cancel()
		_ = n.ForgetExpired(ctx, name) // the node's next renewal tries again
	}
}

// countWaiting returns the number of nodes that are waiting for a readmission.
func (a *nodeAdmission) countWaiting() int {
	var all command.Readmissions
	_ = a.info.read(func(v command.View) (err error) { all, err = command.ReadReadmissions(v, time.Now()); return err })
	return len(all.Waiting)
}
