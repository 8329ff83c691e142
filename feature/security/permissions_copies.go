package security

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// findExposures sets ExposedTo if the request describes a copy. A client without acl:read learns
// no names, and gets results only for keys that it could really copy.
func (s *Service) findExposures(x *http.Exchange, asked []authorization) error {
	if len(asked) == 0 || asked[0].CopyTo == nil {
		return nil
	}
	if err := s.api.NotOnEdge("checking other tokens"); err != nil {
		return err
	}
	who, seesRules := x.Identity(), x.Need(acl.Read, acl.ACL, "") == nil
	from, to := who.Root+asked[0].Segment, who.Root+*asked[0].CopyTo
	under := from
	if !seesRules && !who.DecideTree(acl.Read, acl.Key, from).Allowed {
		under = ""
	}
	readers, err := s.deniedReaders(x, under)
	mirrors, mirrorsErr := s.hiddenMirrors(x, from)
	if err = cmp.Or(err, mirrorsErr); err != nil {
		return err
	}
	for i := range asked {
		key := who.Root + asked[i].Segment
		copied := to + strings.TrimPrefix(key, from)
		visible := seesRules || (who.May(acl.Read, acl.Key, key) && who.May(acl.Write, acl.Key, copied))
		switch at := slices.IndexFunc(readers, func(r acl.DeniedReader) bool { return i == 0 || (visible && r.Gains(key, copied)) }); {
		case at < 0:
			if slices.ContainsFunc(mirrors, func(j command.Job) bool { return i == 0 || (visible && j.LeavesOut(key) && j.Sends(copied)) }) {
				asked[i].ExposedTo = "a mirror"
			}
		case seesRules:
			asked[i].ExposedTo = readers[at].Name
		default:
			asked[i].ExposedTo = "another client"
		}
	}
	if seesRules && len(asked) == 1 {
		asked[0].Examples, err = s.exampleKeys(x, who.Root, from, to)
	}
	return err
}

// hiddenMirrors returns the running mirrors that may leave out keys under prefix, if the client may read
// those keys but cannot compare them with the jobs itself.
func (s *Service) hiddenMirrors(x *http.Exchange, prefix string) ([]command.Job, error) {
	who := x.Identity()
	if !who.May(acl.Read, acl.Key, prefix) || (who.Root == "" && x.MayReadTree("") && who.May(acl.Read, acl.Operator, "")) {
		return nil, nil
	}
	jobs, err := s.api.Jobs(x.Context()) // this needs only the leader, as the copy does
	return slices.DeleteFunc(jobs, func(j command.Job) bool {
		return !j.MirrorsFromHere() || len(j.Except) == 0 || !(command.Scope{Prefix: j.From.Prefix}).Overlaps(command.Scope{Prefix: prefix})
	}), err
}

// exampleKeys returns the result of acl.ExampleKeys, relative to root.
func (s *Service) exampleKeys(x *http.Exchange, root, from, to string) (keys []string, err error) {
	_, err = s.api.Unguarded().Read(x.Context(), command.ReadOptions{}, func(v command.View) (err error) {
		keys, err = acl.ExampleKeys(v, from, to)
		return err
	})
	for i, key := range keys {
		keys[i] = strings.TrimPrefix(key, root)
	}
	return keys, err
}

func (s *Service) deniedReaders(x *http.Exchange, prefix string) (readers []acl.DeniedReader, err error) {
	_, err = s.api.Unguarded().Read(x.Context(), command.ReadOptions{}, func(v command.View) error {
		byDefault := acl.Deny
		mode, err := acl.RecordedMode(v)
		if mode == command.ACLAllow {
			byDefault = acl.Read
		}
		if err == nil {
			readers, err = acl.DeniedReaders(v, prefix, byDefault)
		}
		return err
	})
	return readers, err
}
