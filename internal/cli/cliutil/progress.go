package main

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Progress shows the progress of a long transfer on one line of a terminal. It shows nothing if its
// writer is not a terminal.
type progress struct {
	w     io.Writer // nil if progress is not shown
	begin time.Time

	mu      sync.Mutex // guards the fields below, and writes to w
	shown   time.Time
	visible bool
}

func newProgress(w io.Writer) *progress {
	p := &progress{begin: time.Now()}
	if isTerminal(w) {
		p.w = w
	}
	return p
}

// ProgressState describes how far a transfer has come.
type progressState struct {
	records, bytes uint64
	// Done divided by Total is the completed fraction. Total is 0 if it is unknown.
	done, total int64
	// Waiting is the reason why the transfer is stalled, or empty.
	waiting string
}

// Show draws the progress line. It skips the update if the line was drawn very recently, unless the
// transfer is stalled.
func (p *progress) show(t progressState) {
	if p.w == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.visible && t.waiting == "" && now.Sub(p.shown) < 100*time.Millisecond {
		return
	}
	p.shown, p.visible = now, true
	drawStatusLine(p.w, t.line(now.Sub(p.begin)))
}

// Clear erases the progress line, so that other output can follow.
func (p *progress) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.visible {
		drawStatusLine(p.w, "")
		p.visible = false
	}
}

func (p *progress) elapsed() time.Duration { return time.Since(p.begin) }

const barWidth = 24

func (t progressState) line(elapsed time.Duration) string {
	var parts []string
	if t.total > 0 {
		share := min(1, float64(t.done)/float64(t.total))
		full := int(share * barWidth)
		parts = append(parts, fmt.Sprintf("[%s%s] %3.0f%%", strings.Repeat("#", full), strings.Repeat(".", barWidth-full), 100*share))
	}
	parts = append(parts, units.Plural(t.records, "record"), units.Bytes(t.bytes))
	if s := elapsed.Seconds(); s >= 0.5 {
		parts = append(parts, units.Bytes(uint64(float64(t.bytes)/s))+"/s")
		if t.total > 0 && t.done > 0 && t.done < t.total && t.waiting == "" {
			left := time.Duration(float64(elapsed) * float64(t.total-t.done) / float64(t.done))
			parts = append(parts, "about "+left.Round(time.Second).String()+" left")
		}
	}
	if t.waiting != "" {
		parts = append(parts, "waiting: "+t.waiting)
	}
	return strings.Join(parts, "  ")
}
