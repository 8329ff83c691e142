package http

import (
	"context"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// headerReason has why a client writes. History keeps it with what the write changes.
const headerReason = "X-Holdfast-Reason"

// author says who asks for the request's writes, and why. who is nil without access control.
func (x *exchange) author(who *acl.Identity) (command.Author, error) {
	a := command.Author{Reason: strings.TrimSpace(headerValue(x.r.Header, headerReason))}
	if err := command.CheckReason(a.Reason); err != nil {
		return a, badRequest("Invalid " + headerReason + ": " + err.Error()).advise("shorten it, or name a ticket")
	}
	a.Address, _ = x.s.cfg.Access().clientAddress(x.r)
	if who != nil {
		a.Accessor, a.Token = who.ID, who.Description
	}
	return a, nil
}

// reasoned is the node as a client uses it who gives a reason for what he writes.
type reasoned struct {
	Store
	x *exchange
}

// Propose implements Store.
func (n *reasoned) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	a, err := n.x.author(nil)
	if err != nil {
		return command.Result{}, err
	}
	return n.Store.Propose(command.WithAuthor(ctx, &a), c)
}
