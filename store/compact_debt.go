package store

// Flushes take precedence over compaction, and under a full write load one is always due. Writes
// therefore incur a debt while compaction has work: for each byte that they add to a memtable,
// compaction must pass debtFactor bytes of history. Beyond a limit, applying waits for compaction, so
// the flusher runs out of other work.
//
// A backlog thus shrinks under any load. A write waits only for its own share of the work, however
// large the backlog is, and never for compaction that is held or failing.

const (
	debtFactor = 2
	// debtBuffers is the number of full buffers that may be written before applying waits. Fewer than
	// that fill up during one flush, so a flush alone never makes writes wait for compaction.
	debtBuffers = 3
)

// addDebt records that size bytes were added to the memtable.
func (s *State) addDebt(size int64) {
	// The replay of the log at startup must not wait, because the node does not serve yet.
	if !s.readOnly && s.appliedIndex() > s.started && s.compactDue() && !s.holds.failing.Load() {
		s.debt.Add(debtFactor * size)
	}
}

// reduceDebt records that compaction has passed size bytes of history.
func (s *State) reduceDebt(size int64) {
	if paid := min(size, s.debt.Load()); paid > 0 {
		s.debt.Add(-paid)
		s.progress.Notify()
	}
}

// clearDebt releases the writes that wait for compaction.
func (s *State) clearDebt() { s.reduceDebt(s.debt.Load()) }

// debtIsUrgent reports whether compaction must run without pauses, so that writes need not wait for it.
func (s *State) debtIsUrgent() bool { return s.debt.Load() > debtFactor*s.cfg.BufferBytes }

// debtBlocksWrites reports whether applying must wait for compaction. It never waits on a full disk,
// because the next entry may be the one that frees space.
func (s *State) debtBlocksWrites() bool {
	return s.debt.Load() > debtBuffers*debtFactor*s.cfg.BufferBytes && !s.cfg.Disk.IsFull()
}
