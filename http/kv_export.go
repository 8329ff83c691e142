package http

import (
	"cmp"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// getBulk serves GET /v1/bulk/PREFIX. It exports all records under the prefix at one revision.
func (s *Server) getBulk(x *Exchange) error {
	prefix := x.PathArg()
	opts, err := x.prefixReadOptions(prefix)
	var past uint64
	if err == nil {
		past, err = x.pastRevision(&opts)
	}
	if err == nil {
		err = x.AwaitIndex(command.Target{Kind: command.TargetPrefix, Key: prefix}, opts)
	}
	if err != nil {
		return err
	}

	var mirrored mirrorscope.MirroredScopes
	revision, info, err := ReadFrom(x, opts, func(v command.View) (uint64, error) {
		x.clusterHeader(v.Cluster().ID)
		mirrored, _ = mirrorscope.ReadMirroredScopes(v) // A corrupt setting must not prevent the rescue of the keys.
		if past > 0 {
			released, _ := mirrorscope.ScopesReleasedSince(v, past)
			mirrored = append(mirrored, released...)
		}
		return v.Revision(), nil
	})
	if err != nil {
		return x.FailRead(&info, err)
	}

	if past > 0 {
		revision = past
	}
	if err := x.checkExport(prefix, revision); err != nil {
		return x.FailRead(&info, err)
	}

	e := export{x: x, mirrored: mirrored, lines: strings.Contains(headerValue(x.Request.Header, "Accept"), "application/x-ndjson")}
	x.compact = strings.HasPrefix(headerValue(x.Request.Header, "Accept"), compact.ExportType+",")
	x.read.key, x.read.revision = prefix, revision
	nextPage := x.pagesAt(&info, prefix, revision, e.page)
	if err := nextPage(); err != nil {
		return x.FailRead(&info, err)
	}
	x.ReadHeaders(&info, max(revision, 1))
	if e.lines && !x.compact {
		return x.stream(kindNDJSON, nextPage)
	}
	return x.stream(x.listKind(), nextPage)
}

// export is the state of one GET /v1/bulk request.
type export struct {
	x        *Exchange
	lines    bool // NDJSON instead of one array
	mirrored mirrorscope.MirroredScopes
}

// page appends the records from x.read.from on, until the page is full or the export ends.
func (e *export) page(v command.View) (failed error) {
	x, r := e.x, &e.x.read
	r.to, r.hasNextPage = r.from, false
	if r.from.count == 0 && !e.lines {
		x.openList()
	}
	v.BorrowValues()
	err := v.ScanAt(command.Range{Prefix: r.key, After: r.from.after}, r.revision, func(rec command.Record) bool {
		r.hasNextPage = x.buffered() >= streamPiece
		if r.hasNextPage {
			return false
		}
		rec.Session, failed = e.sessionOf(v, rec)
		e.add(&rec)
		r.to = cursor{after: rec.Key, count: r.to.count + 1}
		return failed == nil
	})
	switch {
	case r.hasNextPage:
	case x.compact:
		x.closeList()
	case !e.lines:
		x.out = append(x.out, "]\n"...)
	}
	return cmp.Or(err, failed)
}

// sessionOf returns the session that makes appendPair mark a key that may end with its session.
func (e *export) sessionOf(v command.View, rec command.Record) (string, error) {
	if rec.Session == "" {
		if len(e.mirrored) > 0 && e.mirrored.MayEnd(e.x.Root()+rec.Key) {
			return command.UnknownSession, nil
		}
		return "", nil
	}
	switch ephemeral, err := v.IsEphemeral(rec); {
	case errors.Is(err, command.ErrSessionNotFound):
		return command.UnknownSession, nil
	case ephemeral:
		return command.EphemeralSession, err
	default:
		return rec.Session, err
	}
}

func (e *export) add(rec *command.Record) {
	x := e.x
	if x.compact {
		x.addRecord(rec)
		return
	}
	if !e.lines && x.read.to.count > 0 {
		x.out = append(x.out, ",\n"...)
	}
	x.out = appendPair(x.out, rec, x.sharedValues())
	if e.lines {
		x.out = append(x.out, '\n')
	}
}
