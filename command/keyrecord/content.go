package keyrecord

import (
	"bytes"
	"time"
)

// Content is what a key contains, as opposed to its name and its revisions. Its methods are the only
// definition of equality for keys. Code that must disregard an attribute names it in [Content.Without],
// so that a new attribute counts everywhere by default.
type Content struct {
	Value []byte
	Flags uint64
	// TTL is as in Record.
	TTL time.Duration
	// Locked is true if a session holds the key, so that the key may end with that session.
	Locked bool
}

// Attributes is a set of the fields of Content.
type Attributes uint8

// The attributes.
const (
	AttrValue Attributes = 1 << iota
	AttrFlags
	AttrTTL
	AttrSession

	// AttrLifetime holds the attributes that can end a key without a client's delete.
	AttrLifetime = AttrTTL | AttrSession
)

// Content returns what the key contains.
func (r *Record) Content() Content {
	return Content{Value: r.Value, Flags: r.Flags, TTL: r.TTL, Locked: r.Session != ""}
}

// Copied returns the content that a copy of the key gets. That excludes the session, because a lock
// stays with the original key.
func (r *Record) Copied() Content { return r.Content().Without(AttrSession) }

// Diff returns the attributes in which c and o differ.
func (c Content) Diff(o Content) (differing Attributes) {
	if !bytes.Equal(c.Value, o.Value) {
		differing |= AttrValue
	}
	if c.Flags != o.Flags {
		differing |= AttrFlags
	}
	if c.TTL != o.TTL {
		differing |= AttrTTL
	}
	if c.Locked != o.Locked {
		differing |= AttrSession
	}
	return differing
}

// Equal reports whether c and o agree in all attributes.
func (c Content) Equal(o Content) bool { return c.Diff(o) == 0 }

// Without returns c with the given attributes cleared.
func (c Content) Without(a Attributes) Content {
	if a&AttrValue != 0 {
		c.Value = nil
	}
	if a&AttrFlags != 0 {
		c.Flags = 0
	}
	if a&AttrTTL != 0 {
		c.TTL = 0
	}
	if a&AttrSession != 0 {
		c.Locked = false
	}
	return c
}
