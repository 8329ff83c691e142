package service

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// duringRestore returns a Restorer that has seen the commands succeed, at the indexes from 1 on.
func duringRestore(commands ...command.Command) (*Restorer, *endedLocks) {
	rs := &Restorer{}
	o := rs.begin()
	for i, c := range commands {
		rs.Observe(uint64(i+1), &logentry.Entry{Commands: []command.Command{c}}, []command.Result{{OK: true}})
	}
	return rs, o
}

func TestRestorer_FindsTheLocksThatEndedBetweenSpoolAndRestore(t *testing.T) {
	rs, o := duringRestore(
		&command.Delete{Key: "before"},
		&command.Put{Key: "released", Mode: command.PutRelease, Session: "s"},
		&command.DeleteTree{Prefix: "tree/"},
		&command.Put{Key: "tree/reacquired", Mode: command.PutAcquire, Session: "s"},
		&command.SessionDestroy{ID: "destroyed"},
		&command.Restore{},
		&command.Delete{Key: "after"},
	)
	spooled := &command.SessionLocks{Applied: 1, Sessions: []string{"s", "destroyed"}, Keys: map[string]command.Record{}}
	for _, key := range []string{"before", "released", "tree/deleted", "tree/reacquired", "after"} {
		spooled.Keys[key] = command.Record{Session: "s"}
	}
	keys, sessions := rs.ended(o, spooled)
	coretest.Equal(t, "keys", keys, []string{"released", "tree/deleted"})
	coretest.Equal(t, "sessions", sessions, []string{"destroyed"})
}

func TestRestorer_EndsAllSessionsIfAStateTransferHidEntries(t *testing.T) {
	rs, o := duringRestore()
	rs.Jumped(5)
	_, sessions := rs.ended(o, &command.SessionLocks{Applied: 4, Sessions: []string{"s"}})
	coretest.Equal(t, "sessions", sessions, []string{"s"})
	_, sessions = rs.ended(o, &command.SessionLocks{Applied: 5, Sessions: []string{"s"}})
	coretest.Equal(t, "sessions that were spooled after the transfer", sessions, nil)
}
