package http

import (
	"regexp"
	"uuid"
)

var uuidForm = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// IsUUID reports whether text has the form of a UUID.
func IsUUID(text string) bool { return uuidForm.MatchString(text) }

// NewUUID returns a random UUID.
func NewUUID() string { return uuid.NewV4().String() }
