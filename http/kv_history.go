package http

import (
	"cmp"
	"math"
	nethttp "net/http"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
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
// it grows too large or takes too long, but never in the middle of a revision. See also changeList.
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
