package http

import (
	"cmp"
	"context"
	"math"
	nethttp "net/http"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// changesBytes is the response size at which a list of changes is cut short.
	changesBytes = 4 << 20
	// changesLimit is both the maximum limit and the default limit of GET /v1/changes. historyLimit
	// is the default limit of GET /v1/history.
	changesLimit = 10_000
	historyLimit = 100
)

// changes holds the parameters and the progress of a read of changes. The response is cut short if
// it grows too large or takes too long, but never in the middle of a revision.
type changes struct {
	x               *Exchange
	from, to, limit uint64

	began time.Time
	seen  int
	count uint64 // changes collected
	at    uint64 // revision of the last change collected
	// next is the revision at which the client should continue, or 0 if a key's history is
	// complete.
	next uint64
	err  error // set by a scan callback
}

// readChanges parses the query parameters "from", "to" and "limit". By default the range covers all
// revisions, and the limit is the value of the argument.
func (x *Exchange) readChanges(limit uint64) (c changes, err error) {
	c = changes{x: x, to: math.MaxUint64, limit: limit}
	if c.from, err = x.Query.Number(ParamFrom); err != nil {
		return c, err
	}
	if x.Query.Has(ParamTo) {
		if c.to, err = x.Query.Number(ParamTo); err != nil {
			return c, err
		}
	}
	if x.Query.Has(ParamLimit) {
		if c.limit, err = x.Query.PositiveNumber(ParamLimit); err != nil {
			return c, err
		}
	}
	c.limit = min(c.limit, changesLimit)
	x.chooseEncoding()
	return c, nil
}

// begin resets the response and the progress. A read may be evaluated more than once.
func (c *changes) begin() {
	c.x.resetReply()
	c.x.openList()
	c.began = time.Now()
	c.seen, c.count, c.at, c.next, c.err = 0, 0, 0, 0, nil
}

// full reports whether the response should end before a change with the given revision.
func (c *changes) full(index uint64) bool {
	if c.count == 0 || index == c.at {
		return false
	}
	return c.count >= c.limit || c.x.buffered() >= changesBytes || time.Since(c.began) > feed.ScanTime
}

// add appends a change to the response, and reports whether the scan may continue.
func (c *changes) add(ch compact.Change) bool {
	c.x.separate(c.count)
	c.x.addChange(&ch)
	c.count++
	c.at = ch.Revision
	return c.pass()
}

// pass counts a scanned change, and reports whether the scan may continue.
func (c *changes) pass() bool {
	c.seen++
	c.err = c.x.checkListingLimits(c.seen, c.began)
	return c.err == nil
}

// nextHeader sets the header that tells the client at which revision to continue.
func (c *changes) nextHeader() {
	c.x.SetHeader("X-Holdfast-Next", strconv.FormatUint(c.next, 10))
}

// getHistory serves GET /v1/history/KEY. It lists the retained changes of a key, newest first.
func (s *Server) getHistory(x *Exchange) error {
	if x.Query.Has(ParamRecurse) && x.Query.Has(ParamIn) {
		return s.getPrefixOfBackup(x)
	}

	key := x.pathKey(false)
	err := CheckKey(key)
	if err == nil && key == "" {
		err = ErrMissingKey
	}
	var opts command.ReadOptions
	if err == nil {
		opts, err = x.ReadOptions()
	}
	var c changes
	if err == nil {
		c, err = x.readChanges(historyLimit)
	}
	inBackup, badIn := x.InBackup()
	if err = cmp.Or(err, badIn); err != nil {
		return err
	}
	if inBackup {
		return s.getHistoryOfBackup(x, key, opts, &c)
	}

	var (
		known bool   // the key has a history
		index uint64 // revision of the key's newest change
	)
	info, err := x.block(command.Target{Kind: command.TargetKey, Key: key}, opts, func(v command.View) error {
		c.begin()
		known, index = false, v.KVRevision()
		err := v.KeyHistory(key, func(ch command.Change) bool {
			r := ch.At.Revision
			if !known {
				known, index = true, r
			}
			switch {
			case r > c.to:
				return c.pass()
			case r < c.from:
				return false
			case c.full(r):
				c.next = r
				return false
			default:
				return c.add(feed.PlainChange(&ch))
			}
		})
		x.closeList()
		return cmp.Or(err, c.err)
	}, &index)
	if err == nil {
		err = x.touchedHeader(key)
	}
	if err != nil {
		return x.FailRead(&info, err)
	}

	x.ReadHeaders(&info, max(index, 1))
	x.oldestHeader(&info)
	if !known {
		return x.replyEmpty(nethttp.StatusNotFound)
	}
	if c.next > 0 {
		c.nextHeader()
	}
	return x.replyList()
}

// getChanges serves GET /v1/changes/PREFIX. It lists the changes of all keys under a prefix, oldest
// first, in whole revisions.
func (s *Server) getChanges(x *Exchange) error {
	prefix := x.PathArg()
	// Mark the response even if no unreadable key exists now, because such a key may have been
	// deleted or may be written later.
	x.markRules(prefix)
	if x.wantsFeed() {
		return s.getFeed(x, prefix)
	}

	opts, err := x.prefixReadOptions(prefix)
	var c changes
	if err == nil {
		c, err = x.readChanges(changesLimit)
	}
	if err == nil && x.Query.Has(ParamInit) {
		err = BadRequest("Invalid init: it only applies to a stream").Advise("add stream, or remove init")
	}
	if err == nil && c.from == 0 {
		err = BadRequest("Invalid from: give the first index to return, which must be 1 or more")
	}
	if err == nil {
		err = x.AwaitIndex(command.Target{Kind: command.TargetPrefix, Key: prefix}, opts)
	}
	if err != nil {
		return err
	}

	var index uint64 // the response is complete up to this revision
	deadline, paused := x.start.Add(opts.Wait), false
	for waiting, mayHold := opts.Wait > 0, opts.Wait > 0 && !x.Query.Has(ParamTo); ; {
		info, err := x.Store.Read(x.Context(), opts, func(v command.View) error {
			x.clusterHeader(v.Cluster().ID)
			c.begin()
			err := c.gather(v, prefix)
			index = min(c.next-1, v.Revision())
			x.closeList()
			return err
		})
		if err == nil && c.from-1 > info.Revision && x.neverIssued(c.from-1) {
			err = command.ErrCompacted.With("revision %d does not exist in this cluster, which is at revision %d: the cluster was rebuilt or reverted to an older state",
				c.from-1, info.Revision)
		}
		if err == nil {
			err = x.discountReplay(&info, opts, prefix, index)
		}
		if err != nil {
			return x.FailRead(&info, err)
		}

		if !paused && x.pausedAfterRead() {
			paused = true
			continue
		}
		if waiting && c.count == 0 && c.next <= c.to {
			// There are no matching changes before c.next, so they need not be searched again. Read
			// once more even if the wait times out, so that the response headers are current.
			c.from = c.next
			dismissed := s.dismissal(opts.Mode)
			waiting = x.whileListed(dismissed, func(ctx context.Context) bool { return s.awaitRevision(ctx, c.next, x.limitToTokenExpiry(deadline)) })
			if wake.IsClosed(dismissed) {
				return x.dismiss()
			}
			continue
		}

		if mayHold && c.count > 0 {
			switch outcome, err := x.awaitBacklog(opts, info, c.at, deadline); {
			case err != nil:
				return err
			case outcome == holdEnded:
				mayHold = false
				continue
			case outcome == stillHeld:
				c.begin()
				x.closeList()
				index, c.next = c.from-1, c.from
			}
		}

		x.markRules(prefix) // The token may have lost a right while the request was waiting.
		x.ReadHeaders(&info, max(index, 1))
		x.oldestHeader(&info)
		c.nextHeader()
		x.historyHeader(&info)
		return x.replyList()
	}
}

// awaitsReplay reports whether an edge has yet to replay changes under prefix after the given revision.
func (x *Exchange) awaitsReplay(info *command.ReadInfo, prefix string, after uint64) bool {
	return info.Replay != nil && info.Replay.Delays(x.Root()+prefix, after)
}

// discountReplay makes the staleness in info unknown if the client's next changes await a replay, because
// the node's staleness describes only its current values. It then fails if o limits the staleness.
func (x *Exchange) discountReplay(info *command.ReadInfo, o command.ReadOptions, prefix string, after uint64) error {
	if !x.awaitsReplay(info, prefix, after) {
		return nil
	}
	info.StalenessKnown, info.FreshAsOf = false, time.Time{}
	if o.MaxStale > 0 {
		return command.ErrTooStale.With("this edge has the current values, but is still fetching the changes after revision %d", after)
	}
	return nil
}

// gather appends the changes under prefix until the response is full or no changes remain.
func (c *changes) gather(v command.View, prefix string) error {
	full := false
	reached, err := feed.Scan(v, prefix, command.EndOf(c.from-1), c.to, c.began, func(ch *command.Change) (bool, error) {
		if full = c.full(ch.At.Revision); full {
			c.next = ch.At.Revision
			return false, nil
		}
		described, err := feed.DescribeChange(v, ch)
		if err != nil {
			return false, err
		}
		return c.add(described), c.err
	})
	if !full {
		c.next = reached.Revision + 1
	}
	return err
}

// awaitRevision waits until this node has applied a revision, and reports
// whether it has. It gives up at the deadline, and when the server stops.
func (s *Server) awaitRevision(ctx context.Context, revision uint64, deadline time.Time) bool {
	left := time.Until(deadline)
	if left <= 0 {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	o := command.ReadOptions{Mode: command.ReadStale, MinRevision: revision, Wait: left, MayCome: true}
	_, err := s.unguarded.Read(ctx, o, func(command.View) error { return nil })
	return err == nil
}
