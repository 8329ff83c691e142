package security

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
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
	members, _ := Trust{Sites: sites}.peers()
	return slices.ContainsFunc(members, func(p peer) bool { return p.connected && p.hasSecret() && slices.Index(p.Authorities, ca) == 0 })
}

// rotationEnd says when all nodes were seen to trust none of the removed CAs of a record.
type rotationEnd struct {
	of authorities
	at time.Time
}

// reportRotationEnd has the end recorded, so that a site which is cut off later is not in doubt again. A report
// may be dropped, because the health check repeats it until the record has the end.
func (s *Service) reportRotationEnd(end rotationEnd) {
	select {
	case s.rotationEnds <- end:
	default:
	}
}

// recordAuthoritiesLoop is the only writer of the record. It keeps the leader's CAs and the end of a rotation
// there, until the server stops.
func (s *Service) recordAuthoritiesLoop(serving context.Context) {
	tick := time.NewTicker(authoritiesPeriod)
	defer tick.Stop()
	for {
		var end *rotationEnd
		select {
		case <-serving.Done():
			return
		case <-tick.C:
		case reported := <-s.rotationEnds:
			end = &reported
		}
		if err := s.recordAuthorities(serving, end); err != nil {
			s.log.Debug("cannot record the cluster's CAs yet", "error", err)
		}
	}
}

// recordAuthorities updates the record. It ignores an end that is nil, or was seen for another state of the record.
func (s *Service) recordAuthorities(ctx context.Context, end *rotationEnd) error {
	if s.node.Leading() == 0 {
		return nil
	}
	v, err := s.cfg.View()
	if err != nil {
		return err
	}
	a, err := s.readAuthorities(v)
	v.Close()
	if end != nil && end.of.stored == a.stored && slices.Equal(end.of.Trusted, a.Trusted) {
		a.Finished, a.changed = end.at, true
	}
	if err != nil || !a.changed {
		return err
	}
	put := &command.SettingPut{Name: command.SettingAuthorities, Value: bytesutil.MustJSON(a.Authorities), CAS: true, Index: a.stored}
	result, err := s.node.Propose(ctx, put)
	return cmp.Or(err, result.Err)
}
