package display

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Change is one change of a key in the JSON form of the HTTP API.
type Change struct {
	Index uint64
	Op    client.Op
	KV    Entry
	Time  time.Time `json:",omitzero"`

	Author *command.Author `json:",omitempty"`
}

// ChangeOf returns the JSON form of a change.
func ChangeOf(ch client.Change) Change {
	return Change{Index: ch.Index, Op: ch.Op, KV: EntryOf(ch.Record), Time: ch.Time, Author: ch.Author}
}

// shownValue is how many characters of a value a table shows.
const shownValue = 40

// HistoryRow returns the table row for a change.
func HistoryRow(ch client.Change) []string {
	row := []string{fmt.Sprint(ch.Index), "", string(ch.Op), "", "", ""}
	if !ch.Time.IsZero() {
		row[1] = ch.Time.Local().Format(time.DateTime)
	}
	if ch.Op != client.OpDelete {
		row[3] = fmt.Sprint(ch.Record.Flags)
		row[4] = units.Bytes(uint64(len(ch.Record.Value)))
		row[5] = Excerpt(ch.Record.Value)
	}
	return row
}

// ByAuthor is AuthorLine after the word "by", unless only the node of the write is known.
func ByAuthor(a *command.Author) string {
	if a.Node != "" && cmp.Or(a.Token, a.Accessor.String()) == "" && !a.Address.IsValid() {
		return AuthorLine(a)
	}
	return "by " + AuthorLine(a)
}

// AuthorLine briefly describes who made a change, and why.
func AuthorLine(a *command.Author) string {
	if a == nil {
		return "-"
	}
	var known []string
	if token := cmp.Or(a.Token, a.Accessor.String()); token != "" {
		known = append(known, token)
	}
	if a.Address.IsValid() {
		known = append(known, a.Address.String())
	}
	if a.Node != "" {
		known = append(known, "via "+a.Node+" at "+a.Site)
	}
	who := strings.Join(known, "")
	if len(known) > 1 {
		who = known[0] + " (" + strings.Join(known[1:], ", ") + ")"
	}
	if a.Expired {
		return a.Reason
	}
	if a.Reason != "" {
		who += ": " + a.Reason
	}
	if !a.Written.IsZero() {
		who += " (first written " + a.Written.Local().Format(time.DateTime) + ")"
	}
	return who
}

// Excerpt returns the beginning of a value, for display in a table.
func Excerpt(value []byte) string {
	if !utf8.Valid(value) {
		return "(binary)"
	}
	if runes := []rune(string(value[:min(len(value), shownValue*utf8.UTFMax)])); len(runes) > shownValue {
		return string(runes[:shownValue-1]) + "…"
	}
	return string(value)
}

// Entry is a record in the JSON form of the HTTP API, with its value in base64.
type Entry struct {
	Key         string
	Value       []byte
	Flags       uint64
	LockIndex   uint64
	Session     string `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
	TTL         string    `json:",omitempty"`
	Expires     time.Time `json:",omitzero"`
}

// EntryOf returns the JSON form of a record.
func EntryOf(r command.Record) Entry {
	return Entry{
		Key: r.Key, Value: r.Value, Flags: r.Flags, LockIndex: r.LockIndex, Session: r.Session,
		CreateIndex: r.CreateRevision, ModifyIndex: r.ModifyRevision, TTL: command.FormatTTL(r.TTL), Expires: r.Expires,
	}
}

// EntriesOf returns the JSON form of each record.
func EntriesOf(records []command.Record) []Entry {
	entries := make([]Entry, len(records))
	for i, r := range records {
		entries[i] = EntryOf(r)
	}
	return entries
}

// WriteReport is the JSON output of a write.
type WriteReport struct {
	OK    bool
	Index uint64
	// Absent reports that a delete found nothing to delete.
	Absent bool `json:",omitempty"`
}

// Ephemeral explains why a recovery leaves out n keys.
func Ephemeral(n uint64) string {
	return "left out " + units.Plural(n, "key") + " that a session with the behavior delete held, because nothing would delete such a key again"
}
