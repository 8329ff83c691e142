package edgedb

import "github.com/holdfast-db/holdfast/command"

const (
	// compactStep is the number of changes that compaction examines in each commit, in addition to two
	// for each change that the commit adds.
	compactStep = 256
	// Compaction lags if that many changes or bytes are waiting for it. Less is not worth a commit of its own.
	laggingChanges = 1024
	laggingBytes   = 1 << 20
)

// compact examines up to n changes below the compaction point, in order, and deletes the versions that they make obsolete.
// It adds at most as much as a full transaction. Corruption ends the step without failing the transaction.
func (w *writer) compact(m *meta, n int) {
	limit := w.cost + maxTransactionCost
	w.committed.eachCompactable(m, func(at command.Position, obsolete []version, _ int) bool {
		for _, v := range obsolete {
			w.deleteIndexed(v)
		}
		m.compacted = command.Position{Revision: at.Revision, K: at.K + 1}
		n--
		return n > 0 && w.cost < limit
	})
}

// eachCompactable calls fn for each change that compaction has yet to examine, with the versions that it makes obsolete and
// their size, until fn returns false. Those are the previous version of its key, and a delete itself.
func (t *tree) eachCompactable(m *meta, fn func(at command.Position, obsolete []version, size int) bool) {
	if t.file.firstCorruption() != nil {
		return
	}
	c := t.versions()
	_ = t.eachIndexed(m.compacted, func(at command.Position, key string) bool { // the file records corruption
		if at.Revision >= m.head.Oldest || !c.seekIndexed(key, at) {
			return false
		}
		obsolete, size := make([]version, 0, 2), 0
		if c.deleted {
			obsolete = append(obsolete, c.version)
		}
		c.next()
		if c.isAt(key) {
			obsolete, size = append(obsolete, c.version), len(c.records.value)
		}
		return c.err() == nil && fn(at, obsolete, size)
	})
}

// compactionLags reports whether the updates have left much to compact, as they do after a large delete or when they stop.
func (s *snapshot) compactionLags() (lags bool) {
	changes, bytes := 0, 0
	s.reader.eachCompactable(&s.meta, func(_ command.Position, _ []version, size int) bool {
		changes, bytes = changes+1, bytes+size
		lags = changes >= laggingChanges || bytes >= laggingBytes
		return !lags
	})
	return lags
}
