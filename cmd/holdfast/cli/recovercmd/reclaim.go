package recovercmd

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const stopSuccessor = "if that is the cluster in use, there is nothing to reclaim; if it was only a test, stop it and run the command again"

// reclaimCluster undoes an unwanted rebuild. The rebuilt cluster has either fenced the voters or taken over their backup.
func (r *run) reclaimCluster() error {
	if err := r.findArchives(); err != nil {
		return err
	}

	r.result.Action = "reclaim"
	seed, fenced := r.survey.BestFencedVoter()
	if fenced {
		r.findWriter(1)
	} else {
		r.findWriter(r.result.Epoch + 1)
	}
	switch {
	case r.result.StillWritten != "":
		return problem.New(stopSuccessor, "nothing was changed, because another cluster still writes %s from %s", r.result.StillWritten, r.writer)
	case r.result.Quorum && !fenced:
		return r.reclaimBackup()
	case r.result.Quorum:
		return problem.New(stopSuccessor, "nothing was changed, because the cluster that has fenced %s still has a quorum, at site %s in epoch %d",
			seed.Name, r.result.HomeSite, r.result.Epoch)
	case !fenced:
		return problem.New("start the voters, and list them in --http-addr", "nothing was changed, because no fenced voter responds")
	}

	r.say("%s continues the cluster at site %s with all acknowledged writes, and the other voters follow it.", seed.Name, seed.Site)
	r.say("The cluster that has fenced them is fenced in turn, and its writes count as lost.")
	if _, err := review.Confirm(r.cmd, command.Plan{}, "reclaim the cluster"); err != nil || r.dryRun {
		return err
	}

	ctx := r.cmd.Context()
	c, err := r.open(r.addressOf(seed.ID))
	if err != nil {
		return err
	}
	defer c.Close()

	_, err = c.Reclaim(ctx)
	for errors.Is(err, command.ErrNotReady) && retry.Sleep(ctx, pollInterval) { // it is verifying its replica
		_, err = c.Reclaim(ctx)
	}
	if err == nil {
		err = awaitHome(ctx, c, seed.Site, promotionTimeout)
	}
	if err != nil {
		return err
	}

	r.result.Done = true
	notePause(r.cmd)
	r.say("The cluster takes writes again. Next, run holdfast recover to review the unwanted writes, and give them up with --dismiss.")
	return nil
}

// reclaimBackup makes the running cluster continue its own timeline in a backup that a rebuilt cluster has taken over.
func (r *run) reclaimBackup() error {
	ctx := r.cmd.Context()
	c, err := r.open(r.currentAddresses()...)
	if err != nil {
		return err
	}
	defer c.Close()
	b, works, err := r.backupWorks(c, 0)
	if err != nil || b.Settings == nil || (works && r.result.LatestEpoch == r.result.Epoch) {
		r.result.Done = err == nil
		if err == nil {
			r.say("No voter is fenced, and no successor has the backup, so there is nothing to reclaim.")
		}
		return err
	}
	r.say("The cluster takes back %s. Any files of a successor there are renamed, and no longer restored.", b.Settings.To)
	if _, err := review.Confirm(r.cmd, command.Plan{}, "reclaim the backup"); err != nil || r.dryRun {
		return err
	}
	b.Settings.Override = true
	if err := c.SetBackup(ctx, b.Settings); err != nil {
		return err
	}
	revision := slices.MaxFunc(r.result.Members, command.CompareLogs).Revision
	for began := time.Now(); !r.result.Done; {
		if time.Since(began) > promotionTimeout || !retry.Sleep(ctx, pollInterval) {
			return problem.New("check holdfast backup status; if the other cluster still runs, stop it and run the command again",
				"%w", cmp.Or(err, errors.New("the backup has not caught up yet")))
		}
		_, r.result.Done, err = r.backupWorks(c, revision+1)
	}
	r.say("The backup has all writes again.")
	return nil
}

// backupWorks reports whether the backup's writer has no problem, and has stored a revision of this cluster's epoch.
func (r *run) backupWorks(c *client.Client, revision uint64) (b command.Backup, works bool, err error) {
	b, err = c.Backup(r.cmd.Context())
	j := b.Journal
	return b, j != nil && j.Problem == "" && j.Durable.Epoch == r.result.Epoch && j.Durable.Revision >= revision, err
}
