// Package lossreport tells the leader which locks and security changes a replica has in the writes that a
// disk revert or a promotion has lost.
package lossreport

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
)

// ReportLoss calls ReportLostLocks, ReportACLMode and reportAllRecords for the replica of the named member.
func ReportLoss(ctx context.Context, open func() (command.View, error), name string, common uint64, report func(context.Context, command.Witness) error) error {
	err := ReportLostLocks(ctx, open, common, func(ctx context.Context, w command.Witness) error {
		w.Name = name
		return report(ctx, w)
	})
	if command.IsUnheard(err) {
		return err
	}
	if modeErr := ReportACLMode(ctx, open, name, common, report); modeErr != nil {
		err = errors.Join(err, fmt.Errorf("the ACL mode may be lost, so check holdfast acl mode: %w", modeErr))
		if command.IsUnheard(modeErr) {
			return err
		}
	}
	if recordsErr := reportAllRecords(ctx, open, name, common, report); recordsErr != nil {
		return errors.Join(err, fmt.Errorf("security changes may be lost, so check the tokens, lockouts and site policies: %w", recordsErr))
	}
	return err
}

// ReportACLMode calls report if the replica of the named learner, which is about to be replaced, enforces ACLs.
func ReportACLMode(
	ctx context.Context, open func() (command.View, error), name string, common uint64, report func(context.Context, command.Witness) error,
) error {
	v, err := open()
	if err != nil {
		return err
	}
	setting, _, err := command.ReadACLSetting(v)
	kept, keptErr := command.ReadKeptMode(v, keptrules.KeptModeOfLearner(name), setting)
	w := command.Witness{Name: name, Epoch: v.Cluster().Epoch, Revision: v.Revision(), Restrictions: command.Restrictions{Mode: setting.Mode.AtLeast(kept)}}
	w.Trusted = w.Revision > common && w.Restrictions.Mode == setting.Mode // a kept mode comes from an untrusted report
	v.Close()
	if !w.Restrictions.Mode.Enforces() {
		return cmp.Or(err, keptErr)
	}
	return w.Send(ctx, report)
}
