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
	"github.com/holdfast-db/holdfast/internal/transfer"
)

const (
	// maxResultBytes is how many bytes of results a run keeps. The second half is for those that are not plain successes.
	maxResultBytes = 128 << 20
	resultsPage    = 512 << 10
	// resultsTimeout is how long the node that has them may take for a page.
	resultsTimeout = 10 * time.Second
)

var errResultsGone = command.ErrCompacted.With("the node that ran the job no longer has its results; holdfast compare names what differs now")

// resultLog keeps the results of a run as lines of JSON in a file without a name, so that nobody has to keep up with it.
type resultLog struct {
	dir string
	// skipSuccesses leaves plain successes out: those of a mirror have no end.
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
		if room /= 2; l.skipSuccesses {
			return
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size >= room || l.write(append(mustJSON(&r), '\n')) != nil {
		l.omitted++
	}
}

func (l *resultLog) write(line []byte) (err error) {
	if l.file == nil {
		if l.file, err = transfer.TempFile(l.dir); err != nil {
			return err
		}
		l.out = bufio.NewWriterSize(l.file, 64<<10)
	}
	n, err := l.out.Write(line)
	l.size += int64(n)
	return err
}

// page is the command.JobResults from an offset on, in JSON.
func (l *resultLog) page(run string, offset int64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := make([]byte, min(max(l.size-offset, 0), resultsPage))
	if len(lines) > 0 {
		_ = l.out.Flush() // what is on disk can be had all the same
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

// Results returns, as command.JobResults in JSON, the page behind the one whose Next is after. A place of an earlier run
// stands for the beginning of the present one. Results name keys, so who asks must be allowed to read these.
func (m *Manager) Results(ctx context.Context, by command.Author, id, after string) (json.RawMessage, error) {
	job, err := m.Get(ctx, id)
	if err != nil {
		return nil, err
	}
	for _, e := range endpoints(&job.JobSpec) {
		if e.Local() {
			if _, err := m.Server(by).Serve(ctx, &transfer.Request{Scope: command.Scope{Prefix: e.Prefix, Except: job.Except}, Stale: true}); err != nil {
				return nil, err
			}
		}
	}
	if job.Run == "" {
		return mustJSON(command.JobResults{Results: []command.KeyResult{}, Next: after}), nil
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
	switch page, err := m.Node.AskJobs(ctx, members[i].ID, mustJSON(q)); {
	case errors.Is(err, command.ErrCompacted):
		return nil, errResultsGone
	case err != nil:
		return nil, command.ErrPeer.With("%s has the job's results: %v", job.Node, err)
	case !json.Valid(page):
		return nil, command.ErrInvalidJob.With("%q is not the Next of a page", after)
	default:
		return page, nil
	}
}
