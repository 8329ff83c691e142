package acl

import "testing"

// trailingMember is a Member that can apply entries.
type trailingMember struct {
	Member
	trails, responds bool
}

func (trailingMember) CannotApply() bool { return false }

func (m trailingMember) Trails() (trails, responds bool) { return m.trails, m.responds }

func TestFetchesTokens_OnlyWhileTrailingALeaderThatResponds(t *testing.T) {
	for m, want := range map[trailingMember]bool{
		{trails: true, responds: true}: true,
		{trails: true}:                 false, // cut off
		{responds: true}:               false, // in sync
	} {
		if got := fetchesTokens(m); got != want {
			t.Errorf("%+v: got %t, want %t", m, got, want)
		}
	}
}
