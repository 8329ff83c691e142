package http

import (
	"crypto/rand"
	"regexp"

	"github.com/holdfast-db/holdfast/command"
)

var uuidForm = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// IsUUID reports whether text has the form of a UUID.
func IsUUID(text string) bool { return uuidForm.MatchString(text) }

// NewUUID returns a random UUID.
func NewUUID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return uuidOf(id, 4)
}

// uuidOf formats id as a UUID of the given version.
func uuidOf(id command.UUID, version byte) string {
	id[6] = id[6]&0x0f | version<<4
	id[8] = id[8]&0x3f | 0x80
	return id.String()
}
