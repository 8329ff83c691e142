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

// A text may be added to the file in testdata, but never changed. It goes only when nothing matches it any more.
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

func TestDecodeError_KeepsTheReason(t *testing.T) {
	sent := ErrForbidden.With("any text").Because(ReasonUnknownToken)
	if got := DecodeError(EncodeError(sent)); ReasonOf(got) != ReasonUnknownToken || !errors.Is(got, ErrForbidden) {
		t.Errorf("%#v has become %#v", sent, got)
	}
}
