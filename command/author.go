package command

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Author says who asked for a change, and why. History keeps it with what was changed.
type Author struct {
	// Accessor and Token are the accessor and the description of the client's token; zero
	// without access control.
	Accessor UUID   `json:"AccessorID,omitzero"`
	Token    string `json:",omitempty"`
	// Address is the client's.
	Address netip.Addr `json:",omitzero"`
	// Reason is what the client gave, up to MaxReason bytes.
	Reason string `json:",omitempty"`
	// Written is when the change was first made, for one that a job has brought from another cluster.
	Written time.Time `json:",omitzero"`
	// Node and Site are those of the node that the change came through, as the leader has verified them.
	Node string `json:",omitempty"`
	Site string `json:",omitempty"`
}

// CheckReason says what is wrong with a reason; nil when it can be kept.
func CheckReason(reason string) error {
	switch {
	case len(reason) > MaxReason:
		return fmt.Errorf("it has %d bytes, %d are allowed", len(reason), MaxReason)
	case !utf8.ValidString(reason) || strings.ContainsFunc(reason, func(r rune) bool {
		return unicode.IsControl(r) || unicode.In(r, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
	}):
		return errors.New("it is to be text in UTF-8, on one line")
	}
	return nil
}

const (
	// MaxReason is the longest reason in bytes.
	MaxReason = 256
	// maxTokenName is how much of a token's description is kept with each change.
	maxTokenName = 64
)

// WithAuthor has the writes that are proposed with the context carry who asked for them.
func WithAuthor(ctx context.Context, a *Author) context.Context {
	if a == nil {
		return context.WithValue(ctx, contextKey[Author]{}, nil)
	}
	return &valueContext[Author]{ctx, *a}
}

// AuthorIn returns the author that the context carries, or nil.
func AuthorIn(ctx context.Context) *Author { return valueIn[Author](ctx) }

// AuthorOf is the author that the context carries, encoded; nil when it has none.
func AuthorOf(ctx context.Context) []byte { return AuthorIn(ctx).Encode() }

// Encode returns the author as the log and history keep it; nil for nil. That is the accessor, the token's name, the address
// (0, 4 or 16 bytes) and the reason, each as a uvarint length and its bytes. Written may follow as a varint, and after that
// the node and the site. Older versions ignore the fields that they do not know.
func (a *Author) Encode() []byte {
	if a == nil {
		return nil
	}
	token := a.Token
	for len(token) > maxTokenName {
		_, n := utf8.DecodeLastRuneInString(token)
		token = token[:len(token)-n]
	}
	b := make([]byte, 0, len(a.Accessor)+len(token)+16+len(a.Reason)+len(a.Node)+len(a.Site)+8)
	if a.Accessor == (UUID{}) {
		b = append(b, 0)
	} else {
		b = appendBytes(b, a.Accessor[:])
	}
	b = appendBytes(b, token)
	b = appendBytes(b, a.Address.AsSlice())
	b = appendBytes(b, a.Reason)
	if !a.Written.IsZero() {
		b = binary.AppendVarint(b, a.Written.UnixNano())
	} else if a.Node != "" {
		b = binary.AppendVarint(b, 0)
	}
	if a.Node != "" {
		b = appendBytes(appendBytes(b, a.Node), a.Site)
	}
	return b
}

// WithWritten returns an encoded author, or none, with Written set to nanoseconds since 1970. Zero sets nothing.
func WithWritten(author []byte, written int64) []byte {
	if written == 0 {
		return author
	}
	a := cmp.Or(DecodeAuthor(author), &Author{})
	a.Written = time.Unix(0, written)
	return a.Encode()
}

// DecodeAuthor is the inverse of AuthorOf; nil when there is no author.
func DecodeAuthor(b []byte) *Author {
	if len(b) == 0 {
		return nil
	}
	f := fieldsOf(b)
	a := &Author{}
	copy(a.Accessor[:], f.Bytes())
	a.Token = f.string()
	a.Address, _ = netip.AddrFromSlice(f.Bytes())
	a.Reason = f.string()
	if written := f.Varint(); written != 0 {
		a.Written = time.Unix(0, written).UTC()
	}
	a.Node, a.Site = f.string(), f.string()
	return a
}

// UUID is an id of 16 bytes; zero is none.
type UUID [16]byte

// ParseUUID reads the usual text of a UUID; zero when it is none.
func ParseUUID(text string) (id UUID) {
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(b) != len(id) {
		return UUID{}
	}
	return UUID(b)
}

// MarshalText implements encoding.TextMarshaler.
func (id UUID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *UUID) UnmarshalText(text []byte) error {
	*id = ParseUUID(string(text))
	return nil
}

// String is empty for none.
func (id UUID) String() string {
	if id == (UUID{}) {
		return ""
	}
	text := make([]byte, 0, 36)
	for i, part := range [...][]byte{id[:4], id[4:6], id[6:8], id[8:10], id[10:]} {
		if i > 0 {
			text = append(text, '-')
		}
		text = hex.AppendEncode(text, part)
	}
	return string(text)
}
