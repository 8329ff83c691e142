package service

import (
	"cmp"
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/lostwrites"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// JournalAcks receives the journals' acknowledgements, and commits whatever follows from them.
type JournalAcks struct {
	*core.Env
	router     *core.Router
	tracker    *storage.JournalTracker
	lostWrites *lostwrites.Detector
	writes     *request.Proposer
}

// AckJournal tells the leader how much history the named journal has stored. It returns the highest
// revision that any writer has waited for the journals to store. The call is a long poll: it
// returns as soon as a writer waits for a revision that this journal lacks, or else after a second.
func (ja *JournalAcks) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	return ja.router.AskLeader(ctx, peerproto.MethodAckJournal, storage.NamedAck{Name: name, Ack: ack}, ja.AnswerAck)
}

// AnswerAck serves MethodAckJournal.
func (ja *JournalAcks) AnswerAck(ctx context.Context, a storage.NamedAck) (wanted uint64, err error) {
	if w := a.Ack.Abandoned; w != nil {
		w.Name = a.Name
		if err := cmp.Or(ja.lostWrites.CoverLocks(*w), ja.lostWrites.RestoreRequirements(*w)); err != nil {
			return 0, err
		}
		return 0, ja.lostWrites.RecordUnrecovered(*w, a.Ack.Coverage)
	}
	if err := ja.registerJournal(ctx, a.Name); err != nil {
		return 0, err
	}
	return ja.tracker.RecordAck(ctx, a)
}

// registerJournal stores a journal's name in the replicated settings, so that later leaders notice
// if the journal goes silent. The built-in backup journal is already registered by the backup's
// settings.
func (ja *JournalAcks) registerJournal(ctx context.Context, name string) error {
	if err := command.CheckJournalName(name); err != nil || name == command.BackupJournal {
		return err
	}
	if err := ja.tracker.KnowsJournals([]string{name}); !errors.Is(err, command.ErrUnknownJournal) {
		return err
	}
	ja.tracker.ForgetRemoved(ja.tracker.KnowsJournals)
	_, err := ja.writes.Propose(ctx, &command.SettingPut{Name: command.SettingsOfJournals + name, Value: []byte("{}")})
	return err
}
