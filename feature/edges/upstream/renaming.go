package upstream

import (
	"cmp"
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/jobs"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/effect"
)

// reviewRenaming serves protocol.QueryRenaming.
func (m *memberSource) reviewRenaming(ctx context.Context, site, encoded string) (verdicts []effect.Verdict, _ error) {
	q, err := protocol.FromJSON[effect.Question]([]byte(encoded), nil)
	if err != nil {
		return nil, err
	}
	_, err = m.member.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		policies, policiesErr := command.ReadSitePolicies(v)
		labels, labelsErr := command.ReadSiteLabels(v)
		mirrors, err := jobs.MirrorsFromHere(v)
		if err = cmp.Or(policiesErr, labelsErr, err); err == nil {
			verdicts, err = q.Answer(v, site, policies.Select(site, labels[site]), mirrors)
		}
		return err
	})
	return verdicts, err
}
