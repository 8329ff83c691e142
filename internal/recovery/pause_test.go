package recovery

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func held(key, ttl string) []command.WitnessedLock {
	return []command.WitnessedLock{{Key: []byte(key), Session: command.Session{ID: "s", TTL: ttl, LockDelay: 15 * time.Second}}}
}

// Users rely on these pauses: a shorter one is unsafe, and a longer one is a new wait.
func TestPauseFor_KeepsThePromisedPauses(t *testing.T) {
	const (
		least, doubt, day = 30 * time.Second, 5 * time.Minute, 24*time.Hour + time.Minute
		giveUp, forever   = time.Hour + 15*time.Second, command.IndefinitePause
	)
	timed, endless := held("job", "1h"), held("job", "")
	unknown := held("job", "1h")
	unknown[0].Unknown = true
	var many []command.WitnessedLock
	for i := range 300 {
		many = append(many, held(fmt.Sprint("jobs/", i), "")...)
	}
	for name, c := range map[string]struct {
		record   string
		evidence Evidence
		length   time.Duration
		withheld string
	}{
		"ordinary recovery":                  {length: least},
		"witness without lost locks":         {evidence: Evidence{Additional: true}},
		"strict recovery":                    {evidence: Evidence{Strict: true}, length: forever},
		"holder reported during the pause":   {evidence: Evidence{Additional: true, Holders: timed}, length: giveUp},
		"holder reported after the pause":    {evidence: Evidence{Additional: true, Holders: held("job", "10s")}, length: 25 * time.Second},
		"reported holder without a TTL":      {evidence: Evidence{Additional: true, Holders: endless}, withheld: "job"},
		"displaced or unknown holder":        {evidence: Evidence{Additional: true, Holders: unknown}, withheld: "job"},
		"unreadable witness":                 {evidence: Evidence{Additional: true, Incomplete: true}, length: doubt},
		"backup with a gap":                  {evidence: Evidence{Incomplete: true, Longest: giveUp}, length: giveUp},
		"contender whose session is lost":    {evidence: Evidence{Incomplete: true, Holders: held("pool/s", "")}, length: doubt, withheld: "pool/.lock"},
		"backup that was moved":              {evidence: Evidence{Incomplete: true, Longest: time.Minute}, length: doubt},
		"prefix of a paused cluster":         {evidence: Evidence{Longest: forever}, length: day},
		"prefix in doubt, strict":            {evidence: Evidence{Incomplete: true, Strict: true}, length: forever},
		"snapshot that required journals":    {evidence: Evidence{Incomplete: true}, length: doubt},
		"silent journal":                     {evidence: Evidence{Incomplete: true}, length: doubt},
		"node of another cluster":            {evidence: Evidence{Incomplete: true}, length: doubt},
		"old voter":                          {evidence: Evidence{OldVoter: time.Hour}, length: time.Hour + doubt},
		"old voter that never stops":         {evidence: Evidence{OldVoter: day}, length: day},
		"invalid record":                     {record: "{", length: forever},
		"many foreign holders without a TTL": {evidence: Evidence{Holders: many}, length: least, withheld: "jobs/299"},
		"holder under a foreign prefix":      {evidence: Evidence{Holders: timed}, length: giveUp},
		"holder in a lost timeline":          {evidence: Evidence{Additional: true, Longest: doubt, Holders: timed}, length: giveUp},
		"lost timeline, no TTL":              {evidence: Evidence{Additional: true, Longest: doubt, Holders: endless}, length: doubt, withheld: "job"},
		"switched mirror":                    {evidence: Evidence{Longest: giveUp}, length: giveUp},
		"released mirror":                    {evidence: Evidence{Longest: time.Second}, length: least},
		"released mirror, strict":            {evidence: Evidence{Longest: giveUp, Strict: true}, length: forever},
	} {
		record := command.DecodeLockPause([]byte(c.record), "c")
		PauseFor(c.evidence).AddTo(&record)
		record.Until = 0
		if withheld := record.End(cmp.Or(c.withheld, "job")) == command.Never; record.Length != c.length || withheld != (c.withheld != "") || record.End("other") != 0 {
			t.Errorf("%s: got %v and %q, want %v and %q", name, record.Length, record.DescribeWithheld(), c.length, c.withheld)
		}
	}
}

func TestPause_LengthensOnlyARunningPause(t *testing.T) {
	for _, c := range []struct {
		length     time.Duration
		now, until command.Stamp
	}{{50, 110, 150}, {20, 110, 130}, {50, 130, 130}} {
		record := command.LockPause{Length: 30, Until: 130}
		if changed := (Pause{Length: c.length}).Lengthen(&record, c.now); record.Until != c.until || changed != (c.until != 130) {
			t.Errorf("%+v: the pause ends at %d, changed: %v", c, record.Until, changed)
		}
	}
}
