package transport

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Identify returns the identity of the node that currently listens at addr, verifying only its
// certificate. This node sends a start count of 0, as if it had not opened its data directory, so
// that the peer does not check it for a rolled-back disk.
func (t *Transport) Identify(ctx context.Context, addr string) (command.Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, t.dialTimeout(""))
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	nc, err := t.connect(ctx, addr, 0)
	if err != nil {
		return command.Hello{}, dialError("", addr, err)
	}
	c, ok := t.track(nc)
	if !ok {
		return command.Hello{}, command.ErrStopping
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })()
	mine := t.greeting("", isEncrypted(c.Conn))
	mine.Starts = 0
	if _, err := writeGreeting(c, purposeCall, mine); err != nil {
		return command.Hello{}, dialError("", addr, err)
	}
	_, theirs, err := readGreeting(c)
	if err == nil {
		err = verifyCertificate(c, &theirs.Hello)
	}
	if err != nil {
		return command.Hello{}, dialError("", addr, err)
	}
	return theirs.Hello, nil
}
