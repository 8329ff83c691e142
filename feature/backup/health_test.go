package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// expect compares the leading conditions with want, which lists them as code:subject.
func expect(t *testing.T, name string, all []command.Condition, want string) {
	t.Helper()
	var got []string
	for _, c := range condition.Leading(all) {
		got = append(got, c.Code+":"+c.Subject)
		if strings.Contains(c.Cause, "%!") {
			t.Errorf("%s: malformed cause %q", name, c.Cause)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func TestBackups_GiveOneConditionForEachCause(t *testing.T) {
	now := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	const reason = "no space left"
	fail := func(b *Overview) { b.Journals[0].State, b.Journals[0].Problem = "failing", reason }
	silence := func(b *Overview, seconds float64) {
		b.Journals[0].State, b.Journals[0].SilentSeconds = "silent", seconds
	}
	require := func(b *Overview, names string) {
		b.Required = []command.JournalRequirement{{Prefix: "a/", Journaled: names}}
	}
	loss := command.Loss{Source: command.SourceBackup, Name: "backup", Timeline: 2}
	for _, c := range []struct {
		name, want string
		change     func(*Overview)
	}{
		{"healthy", "", func(b *Overview) { require(b, "backup") }},
		{"no backup", "", func(b *Overview) { b.Backup, b.Journals = command.Backup{}, nil }},
		{"election", "", func(b *Overview) { silence(b, 2); require(b, "backup"); b.Check, b.Leading = nil, 2*time.Second }},
		{"error from the election", "", func(b *Overview) { fail(b); b.Leading = time.Second }},
		{"writer restarts", "", func(b *Overview) { silence(b, 15) }},
		{"just set", "", func(b *Overview) { silence(b, 3600); b.Check, b.Settings.Updated = nil, now }},
		{"just set wrongly", "journal_failing:backup", func(b *Overview) { fail(b); b.Leading, b.Settings.Updated = time.Second, now }},
		{"failing and unchecked", "journal_failing:backup", func(b *Overview) { fail(b); b.Check = nil }},
		{"failing with its check", "journal_failing:backup", func(b *Overview) { fail(b); b.Check.Problem = reason }},
		{"failing writer yields", "journal_failing:backup", func(b *Overview) { fail(b); silence(b, 11) }},
		{"silent", "journal_failing:backup", func(b *Overview) { silence(b, 60) }},
		{"behind", "journal_failing:backup", func(b *Overview) { b.Journals[0].State = "behind" }},
		{"required and failing", "required_journal_failing:backup", func(b *Overview) { fail(b); require(b, "backup") }},
		{"required and missing", "required_journal_missing:a/", func(b *Overview) { require(b, "other") }},
		{"old writer", "journal_writer_outdated:backup", func(b *Overview) { b.Journals[0].Outdated = true }},
		{"check fails", "backup_check_failed:backup", func(b *Overview) { b.Check.Problem, b.Check.LacksKey = reason, true }},
		{"never checked", "backup_not_checked:backup", func(b *Overview) { b.Check = nil }},
		{"old check", "backup_not_checked:backup", func(b *Overview) { b.Now = now.Add(27 * time.Hour) }},
		{"key missing", "backup_key_missing:backup", func(b *Overview) { b.Check.LacksKey = true }},
		{"plain files", "backup_unencrypted:backup", func(b *Overview) { b.Check.UnencryptedUntil = now }},
		{"unshared", "backup_unshared:backup", func(b *Overview) { b.Unshared = []string{"n2"} }},
		{"moved", "backup_move_unrecorded:backup", func(b *Overview) { b.UnrecordedMoves = []string{"/old"} }},
		{"a new writer", "", func(b *Overview) { b.Journals[0].State, b.Journals[0].Lag, b.Journals[0].Resuming = "behind", -1, true }},
		{"a writer that never reports its position", "journal_failing:backup", func(b *Overview) { b.Journals[0].State, b.Journals[0].Lag = "behind", -1 }},
		{"losses", "coverage_lost:backup", func(b *Overview) { b.Losses = []command.Loss{loss, loss} }},
		{"unrecovered", "writes_unrecovered:backup timeline 2", func(b *Overview) { b.Unrecovered = []command.Loss{loss} }},
	} {
		b := Overview{Journals: []command.Journal{{Name: "backup", State: "level"}}, Now: now, Leading: time.Hour}
		b.Settings, b.Check = &command.BackupSettings{}, &command.BackupCheck{Time: now}
		c.change(&b)
		got := condition.Leading(b.Conditions())
		expect(t, c.name, got, c.want)
		if len(got) > 0 && b.Journals[0].Problem != "" && !strings.Contains(got[0].Cause, reason) {
			t.Errorf("%s: the cause %q lacks the writer's error", c.name, got[0].Cause)
		}
	}
}
