package share

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestPriority_PausesOnlyWorkThatKeepsOthersWaiting(t *testing.T) {
	const heavy, light, ms = 1, 2, time.Millisecond
	for name, tc := range map[string]struct {
		writer                 command.Owner
		usual, took, gap       time.Duration
		waitsForClient, paused bool
	}{
		"a busy team is held up":         {writer: light, usual: ms, took: 10 * ms, gap: ms, paused: true},
		"a busy team is not held up":     {writer: light, usual: ms, took: ms, gap: ms},
		"the disk is always slow":        {writer: light, usual: 30 * ms, took: 40 * ms, gap: ms},
		"an occasional write is held up": {writer: light, usual: ms, took: 500 * ms, gap: 100 * ms},
		"the team holds up itself":       {writer: heavy, usual: ms, took: 10 * ms, gap: ms},
		"the work waits for its client":  {writer: light, usual: ms, took: 10 * ms, gap: ms, waitsForClient: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var p Priority
			write := func(took time.Duration) {
				time.Sleep(tc.gap)
				defer p.EndSmall(tc.writer, p.BeginSmall(tc.writer))
				time.Sleep(took)
			}
			write(tc.usual)
			end := p.BeginLargeWork(heavy)
			if tc.waitsForClient {
				end()
			}
			for range 20 {
				write(tc.took)
			}
			began := time.Now()
			if p.Wait(t.Context(), light, LongPause, 0) {
				t.Errorf("%s: the light team was paused", name)
			}
			if got := p.Wait(t.Context(), heavy, LongPause, 0); got != tc.paused || time.Since(began) > quiet {
				t.Errorf("%s: paused is %v, for %v after the last write", name, got, time.Since(began))
			}
		})
	}
}
