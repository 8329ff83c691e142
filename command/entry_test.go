package command_test

import (
	"bytes"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

func TestEntry_RoundTrips(t *testing.T) {
	b := logentry.NewEntry(0)
	for _, c := range command.EveryCommand {
		b = command.Append(b, c)
	}
	wall := time.Unix(12, 34)
	logentry.SetTime(b, 99, wall)
	logentry.SetTerm(b, 7)
	e, err := logentry.DecodeEntry(b)
	if err != nil {
		t.Fatal(err)
	}
	if e.Term != 7 || e.Stamp != 99 || !e.Wall.Equal(wall) {
		t.Errorf("term %d, time %v %v", e.Term, e.Stamp, e.Wall)
	}
	if !reflect.DeepEqual(e.Commands, command.EveryCommand) {
		t.Errorf("got  %+v\nwant %+v", e.Commands, command.EveryCommand)
	}
}

// A truncated or corrupt entry must decode to an error or to another command. It must never cause a
// panic or a huge allocation, because the log is read at startup, before an operator can intervene.
func TestDecodeEntry_RejectsTruncatedEntries(t *testing.T) {
	for _, c := range command.EveryCommand {
		whole := command.Append(logentry.NewEntry(0), c)
		for n := range whole {
			if e, err := logentry.DecodeEntry(whole[:n]); err == nil && len(e.Commands) > 0 {
				t.Errorf("%T cut to %d of %d bytes decodes to %+v", c, n, len(whole), e.Commands)
			}
		}
	}
}

// An entry that decodes successfully must survive another round trip unchanged.
func FuzzDecodeEntry(f *testing.F) {
	for _, c := range command.EveryCommand {
		f.Add(command.Append(logentry.NewEntry(0), c))
		f.Add(command.AppendProposal(logentry.NewEntry(0), &command.Proposal{ID: command.ID{1 << 60, 3}, Command: c}))
		f.Add(command.AppendProposal(logentry.NewEntry(0), &command.Proposal{Author: []byte("\x00\x01t"), Command: c}))
	}
	encode := func(e logentry.Entry) []byte {
		b := logentry.NewEntry(0)
		for i, c := range e.Commands {
			b = command.AppendProposal(b, &command.Proposal{ID: e.IDs[i], Author: e.Author(i), Command: c})
		}
		logentry.SetTime(b, e.Stamp, e.Wall)
		logentry.SetTerm(b, e.Term)
		return b
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := logentry.DecodeEntry(b)
		if err != nil {
			return
		}
		again := encode(e)
		second, err := logentry.DecodeEntry(again)
		if err != nil || !bytes.Equal(encode(second), again) || !slices.Equal(second.IDs, e.IDs) || !reflect.DeepEqual(second.Authors, e.Authors) {
			t.Errorf("%+v encodes to something else: %+v, %v", e.Commands, second.Commands, err)
		}
	})
}

func TestAuthor_RoundTrips(t *testing.T) {
	if a := provenance.AuthorOf(t.Context()); a != nil || command.DecodeAuthor(a) != nil {
		t.Errorf("nobody is %q", a)
	}
	const accessor = "7bf1cbb2-0c85-4d11-a9a2-0123456789ab"
	for _, want := range []command.Author{
		{},
		{Reason: "ticket 42"},
		{Accessor: command.ParseUUID(accessor), Token: "deploy", Address: netip.MustParseAddr("10.1.2.3"), Reason: "rolled back"},
		{Address: netip.MustParseAddr("2001:db8::1")},
	} {
		got := command.DecodeAuthor(provenance.AuthorOf(provenance.WithAuthor(t.Context(), &want)))
		if got == nil || *got != want {
			t.Errorf("%+v comes back as %+v", want, got)
		}
	}
	if id := command.ParseUUID(accessor).String(); id != accessor {
		t.Errorf("%s comes back as %s", accessor, id)
	}
	if command.ParseUUID("no uuid") != (command.UUID{}) || (command.UUID{}).String() != "" {
		t.Error("an invalid UUID must parse as the zero UUID, which prints as an empty string")
	}
	long := command.Author{Token: strings.Repeat("é", 100)}
	if got := command.DecodeAuthor(provenance.AuthorOf(provenance.WithAuthor(t.Context(), &long))); got.Token != long.Token[:command.MaxTokenName] {
		t.Errorf("a long name is kept as %q", got.Token)
	}
}

func BenchmarkDecodeEntryOf64Puts(b *testing.B) {
	e := logentry.NewEntry(0)
	for range 64 {
		e = command.Append(e, &command.Put{Key: "bench/0123456789", Value: make([]byte, 256)})
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := logentry.DecodeEntry(e); err != nil {
			b.Fatal(err)
		}
	}
}
