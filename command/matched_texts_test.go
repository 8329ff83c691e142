package command

import (
	"errors"
	"go/scanner"
	"go/token"
	"os"
	"slices"
	"strings"
	"testing"
)

// A text may be added to the file in testdata, but never changed or removed.
func TestFrozenTexts_AreUnchanged(t *testing.T) {
	source, sourceErr := os.ReadFile("matched_texts.go")
	frozen, err := os.ReadFile("testdata/frozen-texts.txt")
	if err := errors.Join(sourceErr, err); err != nil {
		t.Fatal(err)
	}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	var texts []string
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if kind == token.STRING && strings.Contains(text, " ") {
			texts = append(texts, text)
		}
	}
	slices.Sort(texts)
	if got := strings.Join(texts, "\n") + "\n"; got != string(frozen) {
		t.Errorf("the texts are now:\n%s", got)
	}
}

func TestReleasedReason_RecognizesTheErrorsOfReleases(t *testing.T) {
	for want, sent := range map[Reason][2]string{
		"":                    {"forbidden", `token lacks permission 'key:read' on "ACL not found"`},
		ReasonLocksPaused:     {"busy", `no locks are granted for another 30s`},
		ReasonOverShare:       {"", `this token or its team has used up its share of recent history`},
		ReasonHourlyQuota:     {"quota_exceeded", `"a/" is limited to 9 bytes of writes per hour; it has had 9`},
		ReasonCutOff:          {"no_leader", `e1 has been cut off from the home site for 5s`},
		ReasonUnknownToken:    {"forbidden", `ACL not found`},
		ReasonUnverifiedToken: {"no_leader", `No cluster leader: this node does not know the token, and cannot reach the leader`},
		ReasonNoToken:         {"forbidden", `Permission denied: anonymous token lacks permission 'key:read'`},
		ReasonOtherSite:       {"forbidden", `Permission denied: the client uses the keys of site "a"`},
		ReasonNoSuchRecord:    {"", `Requested token does not exist: ACL not found`},
		ReasonNoSuchPolicy:    {"bad_request", `No such ACL policy: "p"`},
		ReasonNoSuchRole:      {"bad_request", `No such ACL role: "r"`},
		ReasonTargetNotEmpty:  {"invalid_job", `the mirror would overwrite or delete them: use --replace to allow this`},
		ReasonMixedList:       {"key_exists", `"a/2" would remain in the list "a/"`},
		ReasonUnknownMethod:   {"peer_failed", `this version of holdfast does not support peer method 9`},
	} {
		if got := ReleasedReason(sent[0], sent[1]); got != want {
			t.Errorf("%q has the reason %q, want %q", sent, got, want)
		}
	}
}

func TestDecodeError_KeepsOrRestoresTheReason(t *testing.T) {
	for _, sent := range []error{ErrForbidden.With("any text").Because(ReasonUnknownToken), ErrForbidden.With(ACLNotFound)} {
		if got := DecodeError(EncodeError(sent)); ReasonOf(got) != ReasonUnknownToken || !errors.Is(got, ErrForbidden) {
			t.Errorf("%#v has become %#v", sent, got)
		}
	}
}
