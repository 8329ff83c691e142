package jobs

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const (
	// maxResultBytes limits the size of the results that a run keeps. The second half is reserved
	// for results other than plain successes.
	maxResultBytes = 128 << 20
	resultsPage    = 512 << 10
	// resultsTimeout is the timeout for fetching a page of results from the node that has them.
	resultsTimeout = 10 * time.Second
)

var errResultsGone = command.ErrCompacted.With("the node that ran the job no longer has its results; run holdfast copy compare to list the current differences")

// resultLog stores the results of a run as JSON lines in an unlinked file, so that clients can read
// them at their own pace.
type resultLog struct {
	dir string
	// skipSuccesses omits plain successes. It is set for mirrors, which produce them indefinitely.
	skipSuccesses bool

	mu      sync.Mutex
	file    *os.File // nil before the first result
	out     *bufio.Writer
	size    int64
	omitted uint64
}

func (l *resultLog) add(r command.KeyResult) {
	room := int64(maxResultBytes)
	if r.Plain() {
		room /= 2
		if l.skipSuccesses {
			return
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size >= room || l.write(append(bytesutil.MustJSON(&r), '\n')) != nil {
		l.omitted++
	}
}

// weight returns the number of runs as which these results count, so that all kept results fit into 1 GiB.
func (l *resultLog) weight() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(1+int(l.size/(maxResultBytes/4)), 4)
}

func (l *resultLog) write(line []byte) (err error) {
	if l.file == nil {
		if l.file, err = remotecopy.TempFile(l.dir); err != nil {
			return err
		}
		l.out = bufio.NewWriterSize(l.file, 64<<10)
	}
	n, err := l.out.Write(line)
	l.size += int64(n)
	return err
}

// page returns the results that start at offset, as a JSON-encoded command.JobResults.
func (l *resultLog) page(run string, offset int64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := make([]byte, min(max(l.size-offset, 0), resultsPage))
	if len(lines) > 0 {
		_ = l.out.Flush() // on error, serve the results that are already on disk
		n, err := l.file.ReadAt(lines, offset)
		if err != nil && err != io.EOF {
			return nil, err
		}
		lines = lines[:bytes.LastIndexByte(lines[:n], '\n')+1]
	}
	list := bytes.ReplaceAll(bytes.TrimSpace(lines), []byte("\n"), []byte(","))
	return fmt.Appendf(nil, `{"Results":[%s],"Next":"%s.%d","Omitted":%d}`, list, run, offset+int64(len(lines)), l.omitted), nil
}

func (l *resultLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		_ = l.file.Close()
	}
}

// Results returns a page of a job's results as a JSON-encoded command.JobResults. The argument
// after is the Next token of the previous page. A token from an earlier run selects the first page
// of the current run. Results contain key names, so the given author must be allowed to read the
// job's keys in this cluster.
func (m *Manager) Results(ctx context.Context, by command.Author, id, after string) (json.RawMessage, error) {
	job, err := m.Get(ctx, id)
	if err != nil {
		return nil, err
	}
	for _, e := range endpoints(&job.JobSpec) {
		if e.Local() {
			if _, err := m.Server(by).Serve(ctx, &remotecopy.Request{Prefix: e.Prefix, Except: job.Except, Stale: true}); err != nil {
				return nil, err
			}
		}
	}

	if job.Run == "" {
		return bytesutil.MustJSON(command.JobResults{Results: []command.KeyResult{}, Next: after}), nil
	}

	q := peerRequest{Run: job.Run}
	if digits, ok := strings.CutPrefix(after, job.Run+"."); ok {
		offset, _ := strconv.ParseUint(digits, 10, 63)
		q.Offset = int64(offset)
	}

	members, err := m.members(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(members, func(m command.Member) bool { return m.Name == job.Node })
	if i < 0 {
		return nil, errResultsGone
	}

	ctx, cancel := context.WithTimeout(ctx, resultsTimeout)
	defer cancel()
	switch page, err := m.Node.AskMember(ctx, members[i].ID, peerproto.MethodJobs, bytesutil.MustJSON(q)); {
	case errors.Is(err, command.ErrCompacted):
		return nil, errResultsGone
	case err != nil:
		return nil, command.ErrPeer.With("cannot fetch the job's results from %s: %v", job.Node, err)
	case !json.Valid(page):
		return nil, command.ErrInvalidJob.With("invalid page cursor %q: use the Next value of the previous page", after)
	default:
		return page, nil
	}
}
