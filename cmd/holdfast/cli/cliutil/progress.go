package cliutil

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
type Progress struct {
	w     io.Writer // nil if progress is not shown
	begin time.Time

	mu      sync.Mutex // guards the fields below, and writes to w
	shown   time.Time
	visible bool
}

// NewProgress starts the clock of a transfer whose progress is shown on w.
func NewProgress(w io.Writer) *Progress {
	p := &Progress{begin: time.Now()}
	if IsTerminal(w) {
		p.w = w
	}
	return p
}

// ProgressState describes how far a transfer has come.
type ProgressState struct {
	Records, Bytes uint64
	// Done divided by Total is the completed fraction. Total is 0 if it is unknown.
	Done, Total int64
	// Waiting is the reason why the transfer is stalled, or empty.
	Waiting string
}

// Show draws the progress line. It skips the update if the line was drawn very recently, unless the
// transfer is stalled.
func (p *Progress) Show(t ProgressState) {
	if p.w == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.visible && t.Waiting == "" && now.Sub(p.shown) < 100*time.Millisecond {
		return
	}
	p.shown, p.visible = now, true
	DrawStatusLine(p.w, t.Line(now.Sub(p.begin)))
}

// Clear erases the progress line, so that other output can follow.
func (p *Progress) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.visible {
		DrawStatusLine(p.w, "")
		p.visible = false
	}
}

// Elapsed returns the time since NewProgress.
func (p *Progress) Elapsed() time.Duration { return time.Since(p.begin) }

const barWidth = 24

// Line formats the progress line of a transfer that has run for elapsed.
func (t ProgressState) Line(elapsed time.Duration) string {
	var parts []string
	if t.Total > 0 {
		share := min(1, float64(t.Done)/float64(t.Total))
		full := int(share * barWidth)
		parts = append(parts, fmt.Sprintf("[%s%s] %3.0f%%", strings.Repeat("#", full), strings.Repeat(".", barWidth-full), 100*share))
	}
	parts = append(parts, units.Plural(t.Records, "record"), units.Bytes(t.Bytes))
	if s := elapsed.Seconds(); s >= 0.5 {
		parts = append(parts, units.Bytes(uint64(float64(t.Bytes)/s))+"/s")
		if t.Total > 0 && t.Done > 0 && t.Done < t.Total && t.Waiting == "" {
			left := time.Duration(float64(elapsed) * float64(t.Total-t.Done) / float64(t.Done))
			parts = append(parts, "about "+left.Round(time.Second).String()+" left")
		}
	}
	if t.Waiting != "" {
		parts = append(parts, "waiting: "+t.Waiting)
	}
	return strings.Join(parts, "  ")
}
