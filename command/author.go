package command

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
	"uuid"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Author identifies the client that requested a change, and the reason for it. History stores it
// with the change.
type Author struct {
	// Accessor and Token are the accessor ID and the description of the client's ACL token. They
	// are zero if ACLs are disabled.
	Accessor UUID   `json:"AccessorID,omitzero"`
	Token    string `json:",omitempty"`
	// Address is the client's IP address.
	Address netip.Addr `json:",omitzero"`
	// Reason is the client's explanation of the change, at most MaxReason bytes long.
	Reason string `json:",omitempty"`
	// Purpose is set if a procedure of Holdfast made the change. Read it with MadeFor.
	Purpose Purpose `json:",omitempty"`
	// Written is the time of the original write if a job copied the change from another cluster.
	Written time.Time `json:",omitzero"`
	// Node and Site name the node that received the request. The leader has verified them.
	Node string `json:",omitempty"`
	Site string `json:",omitempty"`
	// Expired is set if no client made the change, and the cluster deleted the key because its TTL
	// had run out.
	Expired bool `json:",omitempty"`
	// Administrator exempts a write from the limits on an Owner's share, and Team is the result of Owner.Team,
	// or 0 if it is unknown. Neither is stored or forwarded.
	Administrator bool  `json:"-"`
	Team          Owner `json:"-"`
}

// CheckReason returns an error if reason is too long or is not a single line of UTF-8 text.
func CheckReason(reason string) error {
	switch {
	case len(reason) > MaxReason:
		return fmt.Errorf("it is %d bytes long, and the limit is %d", len(reason), MaxReason)
	case !utf8.ValidString(reason) || strings.ContainsFunc(reason, func(r rune) bool {
		return unicode.IsControl(r) || unicode.In(r, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
	}):
		return errors.New("it must be a single line of UTF-8 text")
	}
	return nil
}

const (
	// MaxReason is the maximum length of a reason in bytes.
	MaxReason = 256
	// maxTokenName is the number of bytes of a token's description that are stored with each
	// change.
	maxTokenName = 64
)

// Encode returns the author in the form that the log and history store, or nil if a is nil.
//
// The encoding consists of the accessor, the token's description, the address (0, 4 or 16 bytes)
// and the reason, each as a uvarint length followed by the bytes. Written may follow as a varint,
// and after it the node and the site, then a byte that is 1 for Expired, and then the purpose.
// Older versions ignore the fields that they do not know.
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
		b = bytesutil.AppendText(b, a.Accessor[:])
	}
	b = bytesutil.AppendText(b, token)
	b = bytesutil.AppendText(b, a.Address.AsSlice())
	b = bytesutil.AppendText(b, a.Reason)
	hasOrigin := a.Node != "" || a.Expired || a.Purpose != ""
	if !a.Written.IsZero() {
		b = binary.AppendVarint(b, a.Written.UnixNano())
	} else if hasOrigin {
		b = binary.AppendVarint(b, 0)
	}
	if hasOrigin {
		b = bytesutil.AppendText(bytesutil.AppendText(b, a.Node), a.Site)
	}
	if a.Expired {
		b = append(b, 1)
	} else if a.Purpose != "" {
		b = append(b, 0)
	}
	if a.Purpose != "" {
		b = bytesutil.AppendText(b, string(a.Purpose))
	}
	return b
}

// WithWritten sets the Written field in an encoded author, which may be nil, and returns the new
// encoding. The time is in nanoseconds since 1970. If it is zero, the author is returned unchanged.
// Otherwise it loses its purpose, as it does below ProtocolPurposes, unless keepPurpose is set.
func WithWritten(author []byte, written int64, keepPurpose bool) []byte {
	if written == 0 {
		return author
	}
	a := cmp.Or(DecodeAuthor(author), &Author{})
	a.Written = time.Unix(0, written)
	if !keepPurpose {
		a.Purpose = ""
	}
	return a.Encode()
}

// DecodeAuthor is the inverse of [Author.Encode]. It returns nil if b is empty.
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
	a.Node, a.Site, a.Expired = f.string(), f.string(), f.Byte() == 1
	a.Purpose = Purpose(f.string())
	return a
}

// UUID is a 16-byte identifier. The zero value means that there is no identifier.
type UUID [16]byte

// OfVersion returns id with the bits that mark a UUID of the given version.
func (id UUID) OfVersion(version byte) UUID {
	id[6] = id[6]&0x0f | version<<4
	id[8] = id[8]&0x3f | 0x80
	return id
}

// workloadOffset is the index at which the accessor ID of a login token begins to identify its workload.
const workloadOffset = 10

// OfWorkload returns the random ID with its last six bytes replaced by a hash of workload. History
// stores the accessor ID of each author, and so still shows which logins belong together when their
// tokens are gone. The hash must not be used to grant access.
func (id UUID) OfWorkload(workload string) UUID {
	sum := sha256.Sum256([]byte(workload))
	copy(id[workloadOffset:], sum[:])
	return id
}

// SameWorkload reports whether OfWorkload has returned both IDs for the same workload.
func (id UUID) SameWorkload(o UUID) bool {
	return string(id[workloadOffset:]) == string(o[workloadOffset:])
}

// ParseUUID parses the usual text form of a UUID. It returns the zero UUID if text is not valid.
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

// String returns the usual text form of the UUID, or an empty string for the zero UUID.
func (id UUID) String() string {
	if id == (UUID{}) {
		return ""
	}
	return uuid.UUID(id).String()
}
