package http

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// HeaderReason carries the client's reason for a write, which is stored in history with the
// changes.
const HeaderReason = "X-Holdfast-Reason"

// Author returns the client address, token and reason to record for the request's writes. who is
// nil if ACLs are off.
func (x *Exchange) Author(who *acl.Identity) (command.Author, error) {
	a := command.Author{Reason: strings.TrimSpace(headerValue(x.Request.Header, HeaderReason))}
	if err := command.CheckReason(a.Reason); err != nil {
		return a, BadRequest("Invalid " + HeaderReason + ": " + err.Error()).Advise("use a short single-line reason, such as a ticket number")
	}
	a.Purpose = command.Purpose(headerValue(x.Request.Header, command.HeaderPurpose))
	if err := command.CheckReason(string(a.Purpose)); err != nil {
		return a, BadRequest("Invalid " + command.HeaderPurpose + ": " + err.Error())
	}
	a.Address, _ = x.s.cfg.Access().clientAddress(x.Request)
	if who != nil {
		who.Sign(&a)
	}
	return a, nil
}
