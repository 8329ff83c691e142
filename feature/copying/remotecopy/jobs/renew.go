package jobs

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// renew replaces the credentials and TLS settings in a record. After an error the record must not be stored.
func (m *Manager) renew(ctx context.Context, r *record, renewed []command.JobRenewal) error {
	oldCA, oldName := ownerTLS(&r.Spec)
	// Ignore the error, because the user may be renewing the credentials precisely because the old
	// ones can no longer be decrypted.
	credentials, _ := m.keys.open(ctx, r)
	others := 0
	for i, e := range endpoints(&r.Spec) {
		if e.Local() {
			continue
		}
		c, n := &credentials[i], renewed[others%len(renewed)]
		others++
		*c = command.Credentials{Token: cmp.Or(n.Token, c.Token), Certificate: cmp.Or(n.Certificate, c.Certificate), Key: cmp.Or(n.Key, c.Key)}
		e.CA, e.ServerName = cmp.Or(n.CA, e.CA), cmp.Or(n.ServerName, e.ServerName)
		trial := *e
		trial.Credentials = *c
		if _, err := remotecopy.NewLink(trial, remotecopy.Network{}); err != nil {
			return err
		}
	}
	if len(renewed) != 1 && len(renewed) != others {
		return command.ErrInvalidJob.With("got %d sets of credentials, but the job uses %d other stores", len(renewed), others)
	}
	if ca := renewed[0].OwnerCA; ca != "" && !r.Spec.Forward {
		return command.ErrInvalidJob.With("only a mirror that forwards writes uses the source's CA")
	} else if ca != "" {
		r.Spec.Owner.CA = ca
	}
	if err := m.keys.seal(r, credentials); err != nil {
		return err
	}
	if ca, name := ownerTLS(&r.Spec); r.Spec.Forward && (ca != oldCA || name != oldName) {
		return m.updateOwner(ctx, r)
	}
	return nil
}

// ownerTLS returns the CA and the server name with which a mirror's target verifies the owner,
// which is the store that it forwards its clients' writes to.
func ownerTLS(s *command.JobSpec) (ca, serverName string) {
	return cmp.Or(s.Owner.CA, s.From.CA), cmp.Or(s.Owner.ServerName, s.From.ServerName)
}

// updateOwner gives the target of a forwarding mirror the owner's new TLS settings. This resets the mirror's cursor, so a
// resync follows.
func (m *Manager) updateOwner(ctx context.Context, r *record) error {
	owner, err := m.owner(ctx, &r.Spec)
	if err != nil {
		return err
	}
	owner.CA, owner.ServerName = ownerTLS(&r.Spec) // an earlier CLI may have added the http:// of a stored address
	t, err := m.open(ctx, r, &remotecopy.Counter{})
	if err != nil {
		return err
	}
	defer t.close()
	target := remotecopy.AsTarget(t.To[0], r.Mirror)
	info, err := target.Info(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(info.Mirrors, func(o remotecopy.Owned) bool { return o.ID == r.Mirror })
	if i < 0 {
		return remotecopy.ErrReleased
	}
	mirror := info.Mirrors[i].Mirror
	mirror.Owner.Addresses, mirror.Owner.CA, mirror.Owner.ServerName = owner.Addresses, owner.CA, owner.ServerName
	return target.Own(ctx, mirror)
}
