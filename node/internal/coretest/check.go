package coretest

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
)

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Is ends the test unless err matches want.
func Is(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}

// Equal ends the test unless got and want are deeply equal.
func Equal[T any](t testing.TB, name string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", name, got, want)
	}
}

// Says ends the test unless an error or a message contains the given text.
func Says(t testing.TB, got any, text string) {
	t.Helper()
	if s := fmt.Sprint(got); !strings.Contains(s, text) {
		t.Fatalf("got %q, want it to contain %q", s, text)
	}
}

// Err returns the error of a call with two results.
func Err[T any](_ T, err error) error { return err }

// Go starts fn, and returns once it has finished or is blocked. The channel holds its result.
func Go(fn func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- fn() }()
	synctest.Wait()
	return done
}
