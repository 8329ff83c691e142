package command

import (
	"slices"
	"time"
)

// The default and the largest value of ReadmissionRequest.TTL.
const (
	DefaultReadmissionTTL = 24 * time.Hour
	MaxReadmissionTTL     = 30 * 24 * time.Hour
)

// A Readmission lets the learners and edges of a site, or one of them, renew a certificate that has
// expired. The node must still have the certificate's private key.
type Readmission struct {
	Site string
	// Node is the name of a node. It is empty if the whole site is readmitted.
	Node string `json:",omitempty"`
	// Until is the time at which the readmission ends.
	Until time.Time
}

// Name returns "SITE" or "SITE/NODE".
func (r Readmission) Name() string { return Lockout{Site: r.Site, Node: r.Node}.Name() }

// Covers reports whether the readmission applies to a node at the time now.
func (r Readmission) Covers(n ExpiredNode, now time.Time) bool {
	return r.Site == n.Site && (r.Node == "" || r.Node == n.Name) && now.Before(r.Until)
}

// ReadmissionSetting returns the setting that holds the readmission with the given Name.
func ReadmissionSetting(name string) string { return FitSettingName(SettingsOfReadmissions, name) }

// ReadmissionRequest names the node or the site to readmit.
type ReadmissionRequest struct {
	// Site may be empty if Node is set.
	Site string `json:",omitempty"`
	// Node is the name or ID of a learner or an edge. If it is empty, the whole site is readmitted.
	Node string `json:",omitempty"`
	// TTL is how long the readmission lasts, as a Go duration. It is DefaultReadmissionTTL if empty.
	TTL string `json:",omitempty"`
}

// Lifetime returns the duration in r.TTL. ok is false if that is invalid or out of range.
func (r ReadmissionRequest) Lifetime() (d time.Duration, ok bool) {
	if r.TTL == "" {
		return DefaultReadmissionTTL, true
	}
	d, err := time.ParseDuration(r.TTL)
	return d, err == nil && d >= time.Minute && d <= MaxReadmissionTTL
}

// An ExpiredNode is a learner or an edge that has asked to renew an expired certificate, and is
// waiting for a Readmission.
type ExpiredNode struct {
	ID, Name, Site string
	// Expired is when the certificate expired, and Since when the node first asked.
	Expired, Since time.Time
	// Address is the IP address from which the node first asked.
	Address string
}

// Readmissions holds the readmissions that are in force, and the nodes that are waiting for one.
type Readmissions struct {
	Readmitted []Readmission
	Waiting    []ExpiredNode
}

// StoredReadmissions returns all records in a view, including the obsolete ones, ordered by name.
func StoredReadmissions(v View) (all Readmissions, err error) {
	if all.Readmitted, err = ReadJSONSettings[Readmission](v, SettingsOfReadmissions); err == nil {
		all.Waiting, err = ReadJSONSettings[ExpiredNode](v, SettingsOfExpiredNodes)
	}
	return all, err
}

// ReadReadmissions returns the readmissions that are in force at the time now, and the waiting nodes
// that can still be readmitted.
func ReadReadmissions(v View, now time.Time) (Readmissions, error) {
	current := Readmissions{Readmitted: []Readmission{}, Waiting: []ExpiredNode{}}
	all, err := StoredReadmissions(v)
	if err != nil {
		return current, err
	}
	for _, r := range all.Readmitted {
		if now.Before(r.Until) {
			current.Readmitted = append(current.Readmitted, r)
		}
	}
	for _, n := range all.Waiting {
		if ok, err := n.Readmissible(v); err != nil {
			return current, err
		} else if ok {
			current.Waiting = append(current.Waiting, n)
		}
	}
	return current, nil
}

// Readmissible reports whether the node is a member or an edge, or may join again. The latter is true
// of a learner that autopilot cleaned up during an outage, unless another node has taken its name or
// a lockout at its site may apply to it.
func (n ExpiredNode) Readmissible(v View) (bool, error) {
	name := NameOfID(n.ID)
	members, err := v.Members()
	if err != nil {
		return false, err
	}
	edge, err := ReadEdge(v, name)
	if err != nil {
		return false, err
	}
	if edge.ID == n.ID || slices.ContainsFunc(members, func(m Member) bool { return m.ID == n.ID }) {
		return true, nil
	}
	if edge.Name != "" || slices.ContainsFunc(members, func(m Member) bool { return m.Name == name }) {
		return false, nil
	}
	if removed, err := v.WasRemoved(n.ID); removed || err != nil {
		return false, err
	}
	lockouts, err := Lockouts(v)
	mayApply := func(l Lockout) bool { return l.Site == n.Site && !slices.Contains(l.Kept, n.ID) }
	return err == nil && !slices.ContainsFunc(lockouts, mayApply), err
}
