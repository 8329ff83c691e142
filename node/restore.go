package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// stageChunkSize is how many bytes of an archive one write carries: few enough that
	// other writes do not wait for it.
	stageChunkSize = 128 << 10
	// stageInFlight bounds the pieces under way at once.
	stageInFlight = 8
	// restoreTimeout is for how long a piece, and the restore itself, is proposed
	// again while the cluster does not answer. A large archive keeps the nodes busy
	// for longer than a write may wait.
	restoreTimeout = 5 * time.Minute

	// buildTimePerChunk is how long a member may take for each piece, beyond Config.BuildPatience,
	// to build the restored state ahead. For as long, up to buildSilence, it may be away.
	buildTimePerChunk = 100 * time.Millisecond
	buildSilence      = 10 * time.Second
	// buildPollTimeout is how long one question whether it is built waits for that.
	buildPollTimeout = time.Second
)

// Restore implements [Node.Restore].
func (rs *restorer) Restore(ctx context.Context, archive io.Reader) (revision uint64, err error) {
	ended := rs.begin()
	defer rs.end(ended)
	err = rs.state.SpoolRestore(ctx, archive, func() error { return rs.upToDate(ctx) }, func(archive io.Reader, sum func() [sha256.Size]byte, held command.Held) error {
		c := command.Restore{ID: rand.Text()}
		var staged uint64
		if c.Pieces, staged, err = rs.stage(ctx, c.ID, archive); err == nil {
			c.SHA256 = sum()
			err = rs.buildEverywhere(ctx, &buildRequest{Restore: c, Staged: staged})
		}
		if err == nil {
			rs.journals.flushJournals(ctx, staged)
			revision, err = rs.commitRestore(ctx, &c)
		}
		if err == nil {
			rs.log.Warn("restored a snapshot file: all keys, tokens and settings are replaced, and earlier history is discarded", "revision", revision)
			err = rs.releaseAgain(ctx, ended, &held)
		}
		if err != nil {
			rs.unstage(ctx, c.ID)
		}
		return err
	})
	return revision, err
}

// upToDate returns when this node has applied all that was acknowledged.
func (rs *restorer) upToDate(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, restoreTimeout, command.ErrBehind)
	defer cancel()
	for {
		p, err := rs.reads.ReadIndex(ctx, false)
		if err == nil {
			err = rs.reads.Await(ctx, p)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !errors.Is(err, command.ErrNoLeader) {
			return err
		}
	}
}

// stage puts an archive aside on all nodes. It returns the number of its pieces, and the
// revision at which all are there.
func (rs *restorer) stage(ctx context.Context, id string, archive io.Reader) (pieces, revision uint64, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var under sync.WaitGroup
	room := make(chan []byte, stageInFlight) // Propose keeps no piece
	for range stageInFlight {
		room <- make([]byte, stageChunkSize)
	}
	var staged sync.Mutex // guards revision
	for ctx.Err() == nil {
		data := <-room
		size, err := io.ReadFull(archive, data)
		if errors.Is(err, io.EOF) {
			break
		}
		if size == 0 || err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			cancel(err)
			break
		}
		piece := &command.Stage{ID: id, Piece: pieces, Data: data[:size]}
		pieces++
		under.Go(func() {
			res, err := rs.proposeUntilDecided(ctx, piece)
			if err != nil {
				cancel(err)
			}
			staged.Lock()
			revision = max(revision, res.Revision)
			staged.Unlock()
			room <- data
		})
		if piece.Piece == 0 {
			under.Wait() // the others are refused before it
		}
	}
	under.Wait()
	return pieces, revision, context.Cause(ctx)
}

// buildRequest asks a member to build the state of a restore ahead of its entry.
type buildRequest struct {
	Restore command.Restore
	Staged  uint64 // the revision at which all pieces are there
}

// buildEverywhere has the members build the restored state ahead, so that no write waits
// for it behind the restore. It returns once each voter has, cannot, or has taken too
// long: who has not built it does so when the entry comes. One without the space for that
// applies nothing more until somebody frees some, so a majority must have built it where
// any voter is short of space, and one of them lead. Errors: command.ErrDiskFull; those of
// TransferLeader; that of the context.
func (rs *restorer) buildEverywhere(ctx context.Context, b *buildRequest) error {
	req := mustEncode(b)
	due := time.Duration(b.Restore.Pieces) * buildTimePerChunk
	silence := min(due, buildSilence)
	inTime, cancel := context.WithTimeout(ctx, rs.cfg.BuildPatience+due)
	defer cancel()
	defer context.AfterFunc(rs.ctx, cancel)()
	var voters, others sync.WaitGroup
	var all int
	var mu sync.Mutex
	var built, short []string // of the voters; guarded by mu
	for _, s := range rs.cluster.servers() {
		group := &others
		votes := s.Suffrage == raft.Voter
		if votes {
			group = &voters
			all++
		}
		group.Go(func() {
			err := rs.awaitBuilt(inTime, string(s.ID), req, silence)
			mu.Lock()
			switch {
			case votes && err == nil:
				built = append(built, string(s.ID))
			case votes && errors.Is(err, command.ErrDiskFull):
				short = append(short, string(s.ID))
			}
			mu.Unlock()
			if err != nil && !errors.Is(inTime.Err(), context.Canceled) {
				rs.log.Info("a member has not built the restored state ahead", "member", s.ID, "error", err)
			}
		})
	}
	voters.Wait()
	cancel()
	others.Wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(short) > 0 && len(built) <= all/2 {
		return command.ErrDiskFull.With("%d of %d voters have the space to restore the archive", len(built), all)
	}
	if slices.Contains(short, rs.cluster.leaderID()) {
		return rs.handover.TransferLeader(ctx, built[0]) // or all writes would wait for that one's space
	}
	return nil
}

// awaitBuilt returns when a member has built what req asks for, or why it does not. One
// that starts again meanwhile begins anew.
func (rs *restorer) awaitBuilt(ctx context.Context, id string, req []byte, silence time.Duration) error {
	heard := time.Now()
	for {
		short, cancel := context.WithDeadline(ctx, heard.Add(buildPollTimeout+silence))
		answer, err := rs.router.callOn(short, id, methodBuild, req, rs.answerBuild)
		cancel()
		if err == nil {
			if len(answer) == 1 && answer[0] == 1 {
				return nil
			}
			heard = time.Now()
			continue
		}
		away := id != rs.id && (errors.Is(err, command.ErrOutcomeUnknown) || tryElsewhere(err))
		if !away || time.Since(heard) >= silence || pause(ctx) != nil {
			return err
		}
	}
}

// answerBuild serves methodBuild. What it begins goes on behind the answer.
func (rs *restorer) answerBuild(ctx context.Context, req []byte) ([]byte, error) {
	return serve(req, func(b buildRequest) ([]byte, error) {
		if rs.disk.Disk().State == command.DiskFull {
			return nil, command.ErrDiskFull // there is no room to build, and perhaps none for the pieces
		}
		ctx, cancel := context.WithTimeout(ctx, buildPollTimeout)
		defer cancel()
		err := rs.state.WaitRevision(ctx, b.Staged)
		if err == nil {
			err = rs.state.BuildRestore(ctx, &b.Restore)
		}
		switch {
		case err == nil:
			return []byte{1}, nil
		case errors.Is(err, context.DeadlineExceeded):
			return []byte{0}, nil
		default:
			return nil, err
		}
	})
}

// unstage drops the pieces of an archive that is not restored. Where it fails, the
// next restore does it.
func (rs *restorer) unstage(ctx context.Context, id string) {
	if _, err := rs.writes.Propose(context.WithoutCancel(ctx), &command.Stage{ID: id}); err != nil {
		rs.log.Debug("pieces of an archive are left until the next restore", "error", err)
	}
}

// commitRestore has the staged archive put in place. What came of an earlier try of it, the
// state tells.
func (rs *restorer) commitRestore(ctx context.Context, c *command.Restore) (revision uint64, err error) {
	res, err := rs.proposeUntilDecided(ctx, c)
	if err != nil && !errors.Is(err, command.ErrArchive) {
		return 0, err
	}
	if here, werr := rs.awaitRestored(ctx, res.Revision); werr != nil {
		return 0, command.ErrOutcomeUnknown.With("%v", werr)
	} else if !here {
		return res.Revision, err
	}
	if id, at := rs.state.Restored(); id == c.ID {
		return at, nil
	}
	if err == nil {
		return res.Revision, nil // and yet another one since
	}
	return 0, err
}

// awaitRestored waits until this node has what the cluster has restored, unless its disk is
// full: it may have no space for that until somebody frees some. here: it has it.
func (rs *restorer) awaitRestored(ctx context.Context, revision uint64) (here bool, err error) {
	for {
		short, cancel := context.WithTimeout(ctx, buildPollTimeout)
		err := rs.state.WaitRevision(short, revision)
		cancel()
		switch {
		case err == nil:
			return true, nil
		case ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded):
			return false, err
		case rs.disk.Disk().State == command.DiskFull:
			return false, nil
		}
	}
}

// proposeUntilDecided proposes a command that may be carried out twice until its outcome is
// known, and returns its result with the state machine's refusal as the error.
func (rs *restorer) proposeUntilDecided(ctx context.Context, c command.Command) (command.Result, error) {
	end := time.Now().Add(restoreTimeout)
	var unknown error // of a try that may yet come true
	for {
		res, err := rs.writes.Propose(ctx, c)
		if err == nil {
			return res, res.Err
		}
		if errors.Is(err, command.ErrOutcomeUnknown) {
			unknown = err
		}
		again := unknown == err || errors.Is(err, command.ErrNoLeader)
		if !again || ctx.Err() != nil || time.Now().After(end) {
			return res, cmp.Or(unknown, err)
		}
	}
}
