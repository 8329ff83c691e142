package http

import (
	"cmp"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// InBackup reports whether the request has the parameter in=backup.
func (x *Exchange) InBackup() (bool, error) {
	switch {
	case !x.Query.Has(ParamIn):
		return false, nil
	case x.Query.Get(ParamIn) != command.SourceBackup:
		return false, BadRequest("Invalid in: the only value is backup")
	case x.s.backup == nil:
		return false, BadRequest("an edge cannot read the backup").Advise("send the request to a voter or a learner")
	}
	return true, nil
}

// getHistoryOfBackup serves GET /v1/history/KEY?in=backup. It lists the changes of a key that the
// backup has, newest first. They begin at the revision in the parameter "to", or else where history ends.
func (s *Server) getHistoryOfBackup(x *Exchange, key string, opts command.ReadOptions, c *changes) error {
	info, err := x.Store.Read(x.Context(), opts, func(v command.View) error {
		return v.KeyHistory(key, func(command.Change) bool { return false }) // authorizes the request
	})
	if err != nil {
		return x.FailRead(&info, err)
	}

	if !x.Query.Has(ParamTo) {
		c.to = info.Oldest
	}
	c.limit = min(c.limit, historyLimit) // the values are held in memory
	found, bound, err := s.backup.KeyHistoryOfBackup(x.Context(), x.Root()+key, c.from, max(c.to, 1), int(c.limit)+1)
	x.extendWriteDeadline()
	if err != nil {
		c.next = bound
		if bound > 0 { // the client can continue before the gap
			c.nextHeader()
		}
		return err
	}

	c.begin()
	for _, ch := range found {
		ch.Record.Key = key
		if ch.At.Revision < c.from {
			break
		}
		if c.full(ch.At.Revision) {
			c.next = ch.At.Revision
			break
		}
		if !c.add(feed.PlainChange(&ch)) {
			return c.err
		}
	}
	x.closeList()

	x.ReadHeaders(&info, max(info.Revision, 1))
	x.oldestHeader(&command.ReadInfo{Oldest: bound})
	if c.next > 0 {
		c.nextHeader()
	}
	return x.replyList()
}

// getPrefixOfBackup serves GET /v1/history/PREFIX?in=backup&recurse. It lists the last change of each key
// that existed at the revision in the parameter "to", in key order.
func (s *Server) getPrefixOfBackup(x *Exchange) error {
	prefix, root := x.PathArg(), x.Root()
	_, badIn := x.InBackup()
	opts, badOptions := x.ReadOptions()
	c, err := x.readChanges(changesLimit)
	if err = cmp.Or(err, badIn, badOptions, CheckKey(prefix)); err != nil {
		return err
	}
	if !x.Query.Has(ParamTo) || c.to == 0 {
		return BadRequest("Missing to: recurse needs the revision to read")
	}

	if x.guard != nil { // No view filters the backup.
		if err := x.guard.NeedTree(acl.Read, acl.Key, root+prefix); err != nil {
			return err
		}
	}
	info, err := x.Store.Read(x.Context(), opts, func(command.View) error { return nil })
	if err != nil {
		return x.FailRead(&info, err)
	}

	var last command.Change
	flush := func() error {
		if last.Record.Session == command.EphemeralSession {
			last.Record.Session = ""
		}
		if last.Record.Key != "" && !last.Deleted {
			c.began = time.Now() // No view is open, so only the size is limited.
			c.add(feed.PlainChange(&last))
		}
		return c.err
	}

	c.begin()
	err = s.backup.ScanBackup(x.Context(), c.to, root+prefix, func(ch command.Change) (err error) {
		if ch.At.Revision > c.to {
			return nil
		}
		ch.Record.Key = ch.Record.Key[len(root):]
		if ch.Record.Key != last.Record.Key {
			err = flush()
		}
		last = ch
		return err
	})
	x.extendWriteDeadline()
	if err = cmp.Or(err, flush()); err != nil {
		return err
	}

	x.closeList()
	x.ReadHeaders(&info, c.to)
	return x.replyList()
}
