package service

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

const (
	// stageChunkSize is the number of bytes of a snapshot file that one write carries. It is small
	// so that a chunk does not delay other writes.
	stageChunkSize = 128 << 10
	// stageInFlight is the maximum number of chunks that are being proposed at a time.
	stageInFlight = 8

	// buildTimePerChunk scales the timeouts for building the restored state with the size of the
	// snapshot file. A member gets Config.BuildTimeout, plus buildTimePerChunk for each chunk, to
	// finish the build. It may be unreachable for buildTimePerChunk per chunk, but never for longer
	// than buildSilence.
	buildTimePerChunk = 100 * time.Millisecond
	buildSilence      = 10 * time.Second
	// buildPollTimeout is how long one MethodBuild request waits for the build to finish.
	buildPollTimeout = time.Second
)

// Restorer restores snapshot files into the cluster.
type Restorer struct {
	*core.Env
	state    core.RestoreState
	cluster  *core.ClusterView
	router   *core.Router
	disk     *storage.DiskMonitor
	writes   *request.Proposer
	handover *handover.Handover
	journals *storage.JournalTracker
	reads    request.IndexReader

	mu   sync.Mutex
	open []*endedLocks // one per restore in progress; mu guards the slice and its elements
}

// Restore replaces the cluster's keys and settings on all nodes with the contents of a snapshot
// file, and returns the revision of the restore. Current sessions and the keys that they hold are
// kept. All other keys are restored unlocked.
//
// This node first verifies the whole file. The file then passes through the log in chunks, from
// which each member builds the new state next to its current one. A final entry swaps the states on
// all members. When Restore returns, the leader has applied that entry, and so has this node unless
// its disk is full.
//
// After these errors, nothing has changed:
//
//   - command.ErrSnapshotFile: the file is invalid, or another restore interfered.
//   - command.ErrNoLeader: no leader was found.
//   - command.ErrDataFull, command.ErrDiskFull: the cluster has no room for the file.
//   - The context's error, or an error from reading the file.
//
// After command.ErrOutcomeUnknown, the restore may have taken effect.
func (rs *Restorer) Restore(ctx context.Context, snapshotFile io.Reader) (revision uint64, err error) {
	ended := rs.begin()
	defer rs.end(ended)
	var digest string
	ready := func() (err error) {
		if err = rs.upToDate(ctx); err == nil {
			digest, err = request.RestrictionsDigest(rs.state)
		}
		return cmp.Or(err, rs.checkAuthorized(ctx))
	}
	err = rs.state.SpoolRestore(ctx, snapshotFile, ready, func(snapshotFile io.Reader, sum func() [sha256.Size]byte, held command.SessionLocks) error {
		c := command.Restore{ID: restorePrefix(rs.ID) + rand.Text() + request.DigestMark + digest}
		var staged uint64
		if c.Pieces, staged, err = rs.stage(ctx, c.ID, snapshotFile); err == nil {
			c.SHA256 = sum()
			err = rs.buildEverywhere(ctx, &buildRequest{Restore: c, Staged: staged})
		}
		if err == nil {
			rs.journals.FlushJournals(ctx, staged)
			revision, err = rs.commitRestore(ctx, &c)
			if errors.Is(err, command.ErrSnapshotFile) {
				if now, readErr := request.RestrictionsDigest(rs.state); readErr == nil && now != digest {
					err = request.ErrRestrictionsChanged
				}
			}
		}
		if err == nil {
			rs.Log.Warn("restored a snapshot file: all keys, tokens and settings are replaced, and earlier history is discarded", "revision", revision)
			err = cmp.Or(rs.releaseAgain(ctx, ended, &held), rs.repeatAdmission(ctx, ended, held.Applied, revision))
		}
		if err != nil {
			rs.unstage(ctx, c.ID)
		}
		return err
	})
	return revision, err
}

// checkAuthorized rejects a restore that began while ACLs were off if they are on now. The digest of the
// restrictions, which must be taken first, reveals a later change.
func (rs *Restorer) checkAuthorized(ctx context.Context) error {
	if p := provenance.ProofOf(ctx); p == nil || p.Checked {
		return nil
	}
	v, err := rs.state.View()
	if err != nil {
		return err
	}
	defer v.Close()
	setting, _, err := command.ReadACLSetting(v)
	if setting.Mode.Enforces() {
		return command.ErrNotReady.With("it has begun to enforce ACLs, so repeat the request")
	}
	return err
}

// restorePrefix begins the IDs of a member's restores.
func restorePrefix(member string) string {
	return fmt.Sprintf("%.6x.", sha256.Sum256([]byte(member)))
}

// AnswerRestoring serves MethodRestoring.
func (rs *Restorer) AnswerRestoring(context.Context, []byte) ([]byte, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return json.Marshal(len(rs.open) > 0)
}

// isAbandoned reports whether the member that began a restore confirms that it runs none, as after a restart.
func (rs *Restorer) isAbandoned(id string) bool {
	ctx, cancel := context.WithTimeout(rs.Ctx, buildPollTimeout)
	defer cancel()
	for _, m := range rs.state.Members() {
		if strings.HasPrefix(id, restorePrefix(m.ID)) {
			running, err := rs.router.CallOn(ctx, m.ID, peerproto.MethodRestoring, nil, rs.AnswerRestoring)
			return err == nil && string(running) == "false"
		}
	}
	return false
}

// upToDate blocks until this node has applied all acknowledged writes, and knows the members. A new
// cluster has a leader shortly before it records its members, and a restore depends on their versions.
func (rs *Restorer) upToDate(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, request.RestoreTimeout, command.ErrBehind)
	defer cancel()
	for {
		p, err := rs.reads.ReadIndex(ctx)
		if err == nil {
			err = rs.reads.Await(ctx, p)
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil && rs.state.Protocol() == 0:
			_ = core.AwaitRetry(ctx) // the next iteration reports a cancellation
		case !errors.Is(err, command.ErrNoLeader):
			return err
		}
	}
}

// stage replicates a snapshot file to all nodes in chunks. It returns the number of chunks, and the
// revision at which all of them are staged.
func (rs *Restorer) stage(ctx context.Context, id string, snapshotFile io.Reader) (pieces, revision uint64, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var inFlight sync.WaitGroup
	room := make(chan []byte, stageInFlight) // Propose does not retain the buffers
	for range stageInFlight {
		room <- make([]byte, stageChunkSize)
	}
	var staged sync.Mutex // guards revision
	for ctx.Err() == nil {
		data := <-room
		size, err := io.ReadFull(snapshotFile, data)
		if errors.Is(err, io.EOF) {
			break
		}
		if size == 0 || (err != nil && !errors.Is(err, io.ErrUnexpectedEOF)) {
			cancel(err)
			break
		}
		piece := &command.Stage{ID: id, Piece: pieces, Data: data[:size]}
		pieces++
		inFlight.Go(func() {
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
			inFlight.Wait() // the other chunks are rejected until the first is staged
		}
	}
	inFlight.Wait()
	return pieces, revision, context.Cause(ctx)
}

// buildRequest asks a member to build the restored state before the restore's log entry is
// proposed.
type buildRequest struct {
	Restore command.Restore
	Staged  uint64 // the revision at which all chunks are staged
}

// buildEverywhere asks all members to build the restored state in advance, so that the restore's
// entry does not hold up the writes after it. It returns when each voter has finished, failed or
// timed out. A member that has not built the state does so when it applies the entry.
//
// A member without enough disk space then applies nothing more until space is freed. So if any
// voter lacks space, a majority must have built the state, or buildEverywhere returns
// command.ErrDiskFull. If the leader lacks space, leadership is transferred to a voter that has
// built the state.
func (rs *Restorer) buildEverywhere(ctx context.Context, b *buildRequest) error {
	req := bytesutil.MustJSON(b)
	due := time.Duration(b.Restore.Pieces) * buildTimePerChunk
	silence := min(due, buildSilence)
	inTime, cancel := context.WithTimeout(ctx, rs.Cfg.BuildTimeout+due)
	defer cancel()
	defer context.AfterFunc(rs.Ctx, cancel)()

	var voters, others sync.WaitGroup
	var all int
	var mu sync.Mutex
	var built, short []string // voter IDs; guarded by mu
	for _, s := range rs.cluster.Servers() {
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
				rs.Log.Info("a member could not prepare the restored state in advance", "member", s.ID, "error", err)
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
		return command.ErrDiskFull.With("only %d of %d voters have enough space to restore the snapshot file", len(built), all)
	}
	if slices.Contains(short, rs.cluster.LeaderID()) {
		// Otherwise all writes would wait for space on the leader.
		return rs.handover.TransferLeader(ctx, built[0])
	}
	return nil
}

// awaitBuilt polls a member until it has built the restored state. It returns an error if the
// member fails, or is unreachable for longer than the given duration. A member that restarts in the
// meantime starts its build over.
func (rs *Restorer) awaitBuilt(ctx context.Context, id string, req []byte, silence time.Duration) error {
	heard := time.Now()
	for {
		short, cancel := context.WithDeadline(ctx, heard.Add(buildPollTimeout+silence))
		answer, err := rs.router.CallOn(short, id, peerproto.MethodBuild, req, rs.AnswerBuild)
		cancel()
		if err == nil {
			if len(answer) == 1 && answer[0] == 1 {
				return nil
			}
			heard = time.Now()
			continue
		}
		away := id != rs.ID && (errors.Is(err, command.ErrOutcomeUnknown) || core.IsRetryable(err))
		if !away || time.Since(heard) >= silence || core.AwaitRetry(ctx) != nil {
			return err
		}
	}
}

// AnswerBuild serves MethodBuild. A build that has not finished continues after the response.
func (rs *Restorer) AnswerBuild(ctx context.Context, req []byte) ([]byte, error) {
	return core.Serve(req, func(b buildRequest) ([]byte, error) {
		if rs.disk.Disk().State == command.DiskFull {
			return nil, command.ErrDiskFull // no room for the build, and perhaps none for the chunks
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

// unstage deletes the chunks of a restore that has failed. If that fails too, the next restore or
// dropAbandonedRestore deletes them.
func (rs *Restorer) unstage(ctx context.Context, id string) {
	if _, err := rs.writes.Propose(context.WithoutCancel(ctx), &command.Stage{ID: id}); err != nil {
		rs.Log.Debug("cannot delete the uploaded chunks of a snapshot file; the next restore deletes them", "error", err)
	}
}

// commitRestore proposes the command that installs the staged snapshot file, and returns the
// restore's revision. A retry is rejected if an earlier attempt succeeded, so commitRestore checks
// the state for the actual outcome.
func (rs *Restorer) commitRestore(ctx context.Context, c *command.Restore) (revision uint64, err error) {
	res, err := rs.proposeUntilDecided(ctx, c)
	if err != nil && !errors.Is(err, command.ErrSnapshotFile) {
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
		return res.Revision, nil // another restore has been applied since
	}
	return 0, err
}

// awaitRestored waits until this node has reached the revision of a restore, and reports whether it
// has. It gives up if this node's disk is full, because the node may be unable to apply the restore
// until space is freed.
func (rs *Restorer) awaitRestored(ctx context.Context, revision uint64) (here bool, err error) {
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

// proposeUntilDecided proposes a command until its outcome is known or request.RestoreTimeout has passed.
// The command must be safe to apply twice. If the state machine rejects it, the rejection is
// returned as the error.
func (rs *Restorer) proposeUntilDecided(ctx context.Context, c command.Command) (command.Result, error) {
	end := time.Now().Add(request.RestoreTimeout)
	var unknown error // from an attempt that may still be applied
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
