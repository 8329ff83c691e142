package security

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// authoritiesPeriod is how often the leader compares its CAs with the cluster's record.
const authoritiesPeriod = time.Second

// authorities is the cluster's record of its CAs, updated with those of this node.
type authorities struct {
	command.Authorities
	stored  uint64 // the revision of the setting
	changed bool   // the setting must be written
}

func (s *Service) trustedCAs() []string {
	if s.cfg.TrustedCAs == nil {
		return nil
	}
	return s.cfg.TrustedCAs()
}

// readAuthorities returns the zero value unless the node has CAs from a cluster secret.
func (s *Service) readAuthorities(v command.View) (authorities, error) {
	own := s.trustedCAs()
	if len(own) == 0 {
		return authorities{}, nil
	}
	record, at, err := command.ReadJSONSetting[command.Authorities](v, command.SettingAuthorities)
	if slices.Equal(record.Trusted, own) {
		return authorities{Authorities: record, stored: at}, err
	}
	if len(record.Trusted) > 0 && !slices.Contains(own, record.Trusted[0]) && s.isInUse(record.Trusted[0]) {
		return authorities{Authorities: record, stored: at}, err // this node's file has not been updated yet
	}
	return authorities{Authorities: record.Trusting(own), stored: at, changed: true}, err
}

// isInUse reports whether a connected member has a secret file that begins with the secret of ca.
func (s *Service) isInUse(ca string) bool {
	if s.node == nil {
		return false
	}
	sites, _, _ := s.node.LocalSites() // without them, no member is known to use it
	members, _ := Trust{Facts: health.Facts{Sites: sites}}.peers()
	return slices.ContainsFunc(members, func(p peer) bool { return p.connected && p.Lifetime != "" && slices.Index(p.Authorities, ca) == 0 })
}

// storeAuthorities writes the record, unless the setting has changed since it was read.
func (s *Service) storeAuthorities(ctx context.Context, a authorities) error {
	put := &command.SettingPut{Name: command.SettingAuthorities, Value: bytesutil.MustJSON(a.Authorities), CAS: true, Index: a.stored}
	result, err := s.node.Propose(ctx, put)
	return cmp.Or(err, result.Err)
}

// recordAuthoritiesLoop keeps the leader's CAs in the record until the server stops.
func (s *Service) recordAuthoritiesLoop(serving context.Context) {
	retry.Every(serving, authoritiesPeriod, func() {
		if err := s.recordAuthorities(serving); err != nil {
			s.log.Debug("cannot record the cluster's CAs yet", "error", err)
		}
	})
}

func (s *Service) recordAuthorities(ctx context.Context) error {
	if s.node.Leading() == 0 {
		return nil
	}
	v, err := s.cfg.View()
	if err != nil {
		return err
	}
	a, err := s.readAuthorities(v)
	v.Close()
	if err != nil || !a.changed {
		return err
	}
	return s.storeAuthorities(ctx, a)
}
