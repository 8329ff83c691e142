package http

import (
	"encoding/json"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// auditChange describes one object that a request changed. From is null if the object was created,
// and To is null if it was deleted.
type auditChange struct {
	What string `json:"what"`
	From any    `json:"from"`
	To   any    `json:"to"`
}

// Auditing reports whether the node writes an audit log.
func (x *Exchange) Auditing() bool { return x.s.cfg.Audit != nil }

// NoteChange adds a change to the request's audit entry. The values must not contain secrets.
func (x *Exchange) NoteChange(what string, from, to any) {
	x.changes = append(x.changes, auditChange{what, from, to})
}

// settingChanges returns the old and new values of the settings that c changes. Call it before proposing c.
func (x *Exchange) settingChanges(c command.Command) (changes []auditChange) {
	settings := command.TraitsOf(c).Settings
	if len(settings) == 0 {
		return nil
	}
	old := make([][]byte, len(settings))
	_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		for i, s := range settings {
			value, _, err := v.Setting(s.Name)
			if err != nil {
				return err
			}
			old[i] = append([]byte(nil), value...)
		}
		return nil
	})
	for i, s := range settings {
		change := auditChange{s.Name, settingValue(old[i]), settingValue(s.Value)}
		if err != nil {
			change.From = "<unknown>"
		}
		if strings.HasPrefix(s.Name, "acl/") {
			// Keep hashes of token secrets out of the audit log. They occur in the names of ACL
			// settings, and in the values of the settings that serve as lookup indexes.
			kind, _, isRecord := acl.Describe(s.Name, nil)
			if !isRecord {
				continue
			}
			change.What = kind
		}
		changes = append(changes, change)
	}
	return changes
}

// settingValue returns the value of a setting as it appears in the audit log.
func settingValue(value []byte) any {
	switch {
	case len(value) == 0:
		return nil
	case json.Valid(value):
		return json.RawMessage(value)
	}
	return string(value)
}

// auditedMember describes a member in the audit log.
type auditedMember struct {
	ID, Name, Site string
	Role           command.Role `json:",omitempty"`
	Address        string
}

// memberForAudit looks up a member by ID, name or address. If this node does not know the member,
// the result contains only id and address.
func (x *Exchange) memberForAudit(id, address string) auditedMember {
	found := auditedMember{ID: id, Address: address}
	if !x.Auditing() {
		return found
	}
	health, _ := x.s.status.LocalHealth()
	for _, m := range health.Members {
		named := id != "" && (m.ID == id || m.Name == id)
		if named || (address != "" && m.Address == address) {
			found = auditedMember{m.ID, m.Name, m.Site, m.Role, m.Address}
		}
	}
	return found
}
