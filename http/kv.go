package http

import (
	"cmp"
	"errors"
	nethttp "net/http"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
)

const (
	// viewLimit is how long a listing may hold its view. The store requires views to be closed
	// within ten seconds.
	viewLimit = 9 * time.Second
	// checkEvery is the number of records that a listing processes between checks of the clock.
	checkEvery = 256
)

// keyRead is the state of a read of keys. It is part of the exchange, so that the hot path
// allocates no closure.
type keyRead struct {
	key string
	// past is the revision at which to read, or 0 for the current state.
	past  uint64
	found bool
	// locked reports whether a session holds the key.
	locked bool
	// index is the X-Consul-Index of the response.
	index uint64
	// cluster is the ID of the cluster whose state was read.
	cluster string
	listing
	// These fields cache the method values readOne and readList, so that they are allocated only
	// once per pooled exchange.
	one, list func(command.View) error
}

func (r *keyRead) clear() { *r = keyRead{one: r.one, list: r.list} }

// pastView presents the state at an earlier revision. It overrides only the methods that reads of
// keys use.
type pastView struct {
	command.View
	revision, kv uint64
}

// asOf returns v, or a view of the earlier revision that the request asks for. It records v's cluster.
func (r *keyRead) asOf(v command.View) (command.View, error) {
	r.cluster = v.Cluster().ID
	if r.past == 0 {
		return v, nil
	}
	kv, err := v.KVRevisionAt(r.past)
	return pastView{View: v, revision: r.past, kv: kv}, err
}

func (p pastView) KVRevision() uint64 { return p.kv }

func (p pastView) PrefixRevision(prefix string) (uint64, error) {
	return p.View.PrefixRevisionAt(prefix, p.revision)
}

func (p pastView) Get(key string) (command.Record, error) { return p.View.GetAt(key, p.revision) }

func (p pastView) Scan(prefix, after string, fn func(command.Record) bool) error {
	return p.View.ScanAt(command.Range{Prefix: prefix, After: after}, p.revision, fn)
}

func (p pastView) ScanKeys(prefix, after string, fn func(string, uint64) bool) error {
	return p.View.ScanKeysAt(command.Range{Prefix: prefix, After: after}, p.revision, fn)
}

// getKey serves GET /v1/kv/KEY.
func (s *Server) getKey(x *Exchange) error {
	counting := x.Query.Has(ParamCount)
	listing := counting || x.Query.Has(ParamKeys) || x.Query.Has(ParamRecurse)
	key := x.pathKey(listing)
	if err := CheckKey(key); err != nil {
		return err
	}
	if key == "" && !listing {
		return ErrMissingKey
	}

	opts, err := x.ReadOptions()
	if err == nil {
		err = x.checkKeyRead(listing, counting)
	}
	if err == nil {
		x.read.past, err = x.pastRevision(&opts)
	}

	target, evaluate := command.Target{Kind: command.TargetKey, Key: key}, x.read.one
	if err == nil && listing {
		target.Kind, evaluate = command.TargetPrefix, x.read.list
		x.read.keys = x.keyRange(key)
		x.read.limit, err = x.Query.PositiveNumber(ParamLimit)
	}
	if err == nil && listing {
		err = x.BeginListing(key)
	}
	if counting {
		evaluate = x.countKeys
	} else {
		x.chooseEncoding()
	}
	if err != nil {
		return err
	}

	x.read.key = key
	if barrier := barrierOf(x.Writer); barrier != nil {
		x.start, opts.Confirmed = barrier.began, barrier.passed
	}
	var info command.ReadInfo
	// A past revision never changes, so the read does not block.
	if x.read.past > 0 {
		info, err = x.Store.Read(x.Context(), opts, evaluate)
	} else if info, err = x.block(target, opts, evaluate, &x.read.index); err == nil && x.Query.Has(ParamIndex) {
		info, err = x.skipBacklog(opts, info, evaluate)
	}
	if err != nil {
		return x.FailRead(&info, err)
	}
	if opts.Mode == command.ReadConsistent || (opts.Mode == command.ReadDefault && s.readiness.readyVoter.Load()) {
		s.barriers.noteRead(x.start)
	}

	tag := x.readHeaders(&info, max(x.read.index, 1), x.read.found && !listing)
	if listing || x.Query.Has(ParamConsistent) { // the reads with which clients follow keys and locks
		x.clusterHeader(x.read.cluster)
	}
	if listing {
		x.historyHeader(&info)
	}
	if listing && !x.MayReadTree(key) {
		x.rulesHeader(key)
		x.markHiddenKeys(key, cmp.Or(x.read.past, info.Revision))
	}
	if x.read.more {
		x.SetHeader("X-Holdfast-More", "true")
	}

	if x.read.hasNextPage {
		if x.read.total > 0 {
			x.SetHeader(compact.CountHeader, strconv.FormatUint(x.read.total, 10))
		}
		return x.streamList(x.pagesAt(&info, key, x.read.revision, x.page))
	}
	switch {
	case !x.satisfiesIfMatch():
		return x.replyEmpty(nethttp.StatusPreconditionFailed)
	case !x.read.found:
		return x.replyEmpty(nethttp.StatusNotFound)
	case !listing && x.clientHasTag(tag):
		return x.replyEmpty(nethttp.StatusNotModified)
	case !listing && x.Query.Has(ParamRaw):
		x.SetHeader("X-Content-Type-Options", "nosniff")
		x.SetHeader("Content-Security-Policy", "sandbox")
		return x.reply(nethttp.StatusOK, kindText)
	default:
		return x.replyList()
	}
}

// checkKeyRead rejects the options of GET /v1/kv that do not apply to this kind of read.
func (x *Exchange) checkKeyRead(listing, counting bool) error {
	switch {
	case counting && x.Query.Among(paramsOfRange) != 0:
		return BadRequest("Conflicting flags: count covers the whole prefix, and cannot be combined with after, before, reverse or limit")
	case !listing && x.Query.Among(ParamSet(ParamBefore, ParamReverse)) != 0:
		return BadRequest("Invalid before or reverse: they only apply to a listing").Advise("add recurse or keys")
	case listing && x.Request.Header[ifMatch] != nil:
		return BadRequest("Invalid If-Match: it only applies to a single key")
	}
	_, err := x.Query.ignoredPatterns()
	return err
}

// readOne evaluates a read of one key.
func (x *Exchange) readOne(v command.View) error {
	x.resetReply()
	v, err := x.read.asOf(v)
	if err != nil {
		return err
	}
	v.BorrowValues()
	rec, err := v.Get(x.read.key)
	x.read.locked = rec.Session != ""
	if err != nil {
		if !errors.Is(err, command.ErrKeyNotFound) {
			return err
		}
		x.read.found, x.read.index = false, v.KVRevision()
		x.keepWaitingIfAbsent(v, x.keyStayedAbsent)
		return nil
	}
	x.read.found, x.read.index = true, rec.ModifyRevision
	if x.knows(x.read.index) {
		return nil
	}
	if x.Query.Has(ParamRaw) {
		x.out = x.sharedValues().Append(x.out, rec.Value)
		return nil
	}
	x.openList()
	x.addRecord(&rec)
	x.closeList()
	return nil
}

// checkListingLimits returns an error if a listing has grown too large or taken too long, or if its
// request is canceled. n is the number of items processed so far.
func (x *Exchange) checkListingLimits(n int, began time.Time) error {
	if x.buffered() > x.s.cfg.MaxReply {
		return x.replyTooLarge()
	}
	if n%checkEvery != 0 {
		return nil
	}
	if time.Since(began) > viewLimit {
		return &Problem{
			Status: nethttp.StatusInternalServerError, Code: codeReplyTooLarge,
			Text: "Listing took longer than " + viewLimit.String(),
			Hint: "list a narrower prefix, or export the keys with holdfast kv export",
		}
	}
	return x.Context().Err()
}

func (x *Exchange) replyTooLarge() error {
	return &Problem{
		Status: nethttp.StatusBadRequest, Code: codeReplyTooLarge,
		Text: "Response is larger than " + strconv.FormatInt(x.s.cfg.MaxReply, 10) + " bytes",
		Hint: "list a narrower prefix, or export the keys with holdfast kv export",
	}
}

// putKey serves PUT /v1/kv/KEY.
func (s *Server) putKey(x *Exchange) error {
	put := &command.Put{Key: x.pathKey(false)}
	err := CheckKey(put.Key)
	if err == nil && put.Key == "" {
		err = ErrMissingKey
	}
	if err == nil {
		err = x.putParams(put)
	}
	if err == nil {
		put.Value, err = x.readValue(put.Key)
	}
	switch {
	case err != nil:
		return err
	case x.Query.given&paramsOfUpdates != 0:
		return x.update(put)
	case put.TTL != 0:
		x.SetHeader(headerTTL, command.FormatTTL(put.TTL))
	}
	return x.ProposeAndReply(put, put.Session)
}

// putParams parses the condition, the flags and the TTL of a put.
func (x *Exchange) putParams(put *command.Put) (err error) {
	if put.Flags, err = x.Query.Number(ParamFlags); err != nil {
		return err
	}
	if x.Query.Has(ParamTTL) {
		if put.TTL, err = parseTTL(x.Query.Get(ParamTTL)); err != nil {
			return err
		}
	}
	conditions := 0
	if x.Query.Has(ParamCAS) {
		conditions++
		put.Mode = command.PutCAS
		if put.Index, err = x.Query.Number(ParamCAS); err != nil {
			return err
		}
	}
	if x.Query.Has(ParamAcquire) {
		conditions++
		put.Mode, put.Session = command.PutAcquire, x.Query.Get(ParamAcquire)
	}
	if x.Query.Has(ParamRelease) {
		conditions++
		put.Mode, put.Session = command.PutRelease, x.Query.Get(ParamRelease)
	}
	if index, given, err := x.precondition(); err != nil {
		return err
	} else if given {
		conditions++
		put.Mode, put.Index = command.PutCAS, index
	}
	if conditions > 1 {
		return BadRequest("Conflicting flags: only one of cas, acquire, release, If-Match and If-None-Match may be given")
	}
	if put.Session == "" && (put.Mode == command.PutAcquire || put.Mode == command.PutRelease) {
		return BadRequest("missing session").Advise("create a session first, and pass its ID to acquire or release the lock")
	}
	return nil
}

// deleteKey serves DELETE /v1/kv/KEY.
func (s *Server) deleteKey(x *Exchange) error {
	recurse := x.Query.Has(ParamRecurse)
	key := x.pathKey(recurse)
	cas, index, err := x.deleteParams()
	if err == nil {
		err = CheckKey(key)
	}
	switch {
	case err != nil:
		return err
	case recurse && cas:
		return BadRequest("Conflicting flags: only one of recurse, cas, If-Match and If-None-Match may be given")
	case recurse:
		return x.reviewAndDelete(&command.DeleteTree{Prefix: key})
	case key == "":
		return ErrMissingKey
	default:
		return x.reviewAndDelete(&command.Delete{Key: key, CAS: cas, Index: index})
	}
}

func (x *Exchange) reviewAndDelete(c command.Command) error {
	if err := x.reviewWrite(c); err != nil {
		return err
	}
	return x.ProposeAndReply(c, "")
}

// deleteParams parses the condition of a delete.
func (x *Exchange) deleteParams() (cas bool, index uint64, err error) {
	cas = x.Query.Has(ParamCAS)
	if index, err = x.Query.Number(ParamCAS); err != nil {
		return cas, 0, err
	}
	at, given, err := x.precondition()
	switch {
	case err != nil || !given:
		return cas, index, err
	case cas:
		return cas, 0, BadRequest("Conflicting flags: only one of cas, If-Match and If-None-Match may be given")
	}
	return true, at, nil
}
