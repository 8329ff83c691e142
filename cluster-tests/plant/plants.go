package main

// plants lists the bugs. docs/contributing/testing.md says which checker must find each one.
var plants = []plant{
	{"clock-in-apply", "fsm/kv.go", `	case command.PutAlways:
		return set(b, c)`, `	case command.PutAlways:
		if planted.Bug("clock-in-apply") {
			c.Flags = uint64(time.Now().UnixNano())
		}
		return set(b, c)`},
	{"proof-renewed-by-a-relay", "feature/edges/upstream/server_fetch.go", `			held := now.Monotonic - arrived`, `			held := now.Monotonic - arrived
			if planted.Bug("proof-renewed-by-a-relay") && len(ss.source.Route().Path) > 1 {
				proof = now
			}`},
	{"only-the-signing-ca-reported", "cmd/holdfast/agent/own_conditions.go", `		h.TLS = &command.TLSState{Name: tls.Name, Authorities: tls.Authorities}`, `		h.TLS = &command.TLSState{Name: tls.Name, Authorities: tls.Authorities}
		if planted.Bug("only-the-signing-ca-reported") {
			h.TLS.Authorities = tls.Authorities[:min(len(tls.Authorities), 1)]
		}`},
	{"withdrawn-keys-stay", "store/edgedb/sync.go", `	withdrawn := !slices.Equal(s.Held.Intersect(held), s.Held)`, `	withdrawn := !slices.Equal(s.Held.Intersect(held), s.Held) && !planted.Bug("withdrawn-keys-stay")`},
	{"confirmed-by-a-relay", "feature/edges/upstream/server_calls.go", `	info, err := ss.backend.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })`, `	o := command.ReadOptions{Mode: command.ReadConsistent}
	if planted.Bug("confirmed-by-a-relay") && len(ss.source.Route().Path) > 1 {
		o.Mode = command.ReadStale
	}
	info, err := ss.backend.Read(ctx, o, func(command.View) error { return nil })`},
	{"judged-before-the-log", "fsm/txn.go", `	if what = op.Check(&old, exists); what != "" {`, `	if what = op.Check(&old, exists); what != "" && !planted.Bug("judged-before-the-log") {`},
	{"token-not-stepped", "fsm/txn.go", `		rec.LockIndex++`, `		if !planted.Bug("token-not-stepped") || rec.LockIndex == 0 {
			rec.LockIndex++
		}`},
	{"transaction-in-steps", "fsm/txn.go", `		return err
	}
	return nil
}`, `		return err
	}
	if planted.Bug("transaction-in-steps") {
		d.b.Step()
	}
	return nil
}`},
	{"deploy-in-parts", "fsm/deploy.go", `	d, failure, err := draftAll(b, c.Keys.Ops)`, `	for ; planted.Bug("deploy-in-parts") && len(c.Keys.Ops) > 128; c.Keys.Ops = c.Keys.Ops[128:] {
		if part, _, _ := draftAll(b, c.Keys.Ops[:128]); part != nil && part.apply() == nil {
			b.Step()
		}
	}
	d, failure, err := draftAll(b, c.Keys.Ops)`},
	{"fork-after-the-backup", "store/restore/successor.go", `	d.Identity.ClusterID, d.Identity.Epoch = source.Cluster, f.Epoch`, `	if planted.Bug("fork-after-the-backup") {
		f.Revision, f.Committed = f.Revision+5, f.Committed+5
	}
	d.Identity.ClusterID, d.Identity.Epoch = source.Cluster, f.Epoch`},
	{"no-pause-after-promotion", "store/state_locks.go", `	return b.Set(schema.LockPauseKey, bytesutil.MustJSON(p), 0)`, `	if planted.Bug("no-pause-after-promotion") {
		return nil
	}
	return b.Set(schema.LockPauseKey, bytesutil.MustJSON(p), 0)`},
	{"wave-not-baked", "feature/rollouts/rollout/decide.go", `v.heard.Sub(p.applied) >= bake {`, `v.heard.Sub(p.applied) >= bake || planted.Bug("wave-not-baked") {`},
	{"undo-drops-the-ttl", "feature/backup/undo/commit.go", `		if v == nil {`, `		if planted.Bug("undo-drops-the-ttl") {
			op.TTL = 0
		}
		if v == nil {`},
	{"rest-of-an-index-lost", "http/watch_feed.go", `		f.Pos.K = uint32(n)`, `		if !planted.Bug("rest-of-an-index-lost") {
			f.Pos.K = uint32(n)
		}`},
	{"journaled-one-early", "node/internal/storage/journals.go", `w.Revision <= j.Durable.Revision {`, `w.Revision <= j.Durable.Revision || planted.Bug("journaled-one-early") && w.Revision == j.Durable.Revision+1 {`},
	{"deletes-not-replayed", "store/snapfile/replay.go", `			if err := add(c.Prev); err != nil || c.Deleted {`, `			if c.Deleted && planted.Bug("deletes-not-replayed") {
				return nil
			}
			if err := add(c.Prev); err != nil || c.Deleted {`},
	{"index-of-the-newest", "http/kv.go", `	if x.knows(x.read.index) {`, `	if planted.Bug("index-of-the-newest") {
		x.read.index = v.KVRevision()
	}
	if x.knows(x.read.index) {`},
	{"view-per-operation", "http/kv_txn.go", `		if err := do(v); err != nil {`, `		var err error
		if planted.Bug("view-per-operation") {
			time.Sleep(20 * time.Millisecond) // simulates a slow operation
			_, err = t.x.s.unguarded.Read(t.x.Context(), command.ReadOptions{Mode: command.ReadStale}, do)
		} else {
			err = do(v)
		}
		if err != nil {`},
	{"age-by-gos-clock", "node/internal/core/clock.go", `	return max(now.Monotonic-t.Monotonic, now.Wall.Round(0).Sub(t.Wall.Round(0)), 0)`, `	if planted.Bug("age-by-gos-clock") {
		return now.Wall.Sub(t.Wall)
	}
	return max(now.Monotonic-t.Monotonic, now.Wall.Round(0).Sub(t.Wall.Round(0)), 0)`},
	{"acknowledged-when-appended", "node/groupcommit/groupcommit.go", `		return nil, command.ErrOutcomeUnknown.With("%v", err)`, `		if planted.Bug("acknowledged-when-appended") && errors.Is(err, raft.ErrLeadershipLost) {
			return slices.Repeat([]command.Result{{OK: true}}, commands), nil
		}
		return nil, command.ErrOutcomeUnknown.With("%v", err)`},
	{"time-from-the-wall-clock", "node/internal/core/cluster_time.go", `	if t := cv.Tenure(); t != nil && t.term == cv.CurrentTerm() {`, `	if planted.Bug("time-from-the-wall-clock") {
		return command.Stamp(wall.UnixNano()), wall
	}
	if t := cv.Tenure(); t != nil && t.term == cv.CurrentTerm() {`},
	{"time-of-the-leader", "node/internal/service/leader_term.go", `	ld.cluster.SetTenure(ld.cluster.NewTenure(term, base))`, `	if planted.Bug("time-of-the-leader") {
		base += command.Stamp(time.Hour)
	}
	ld.cluster.SetTenure(ld.cluster.NewTenure(term, base))`},
	{"rolled-back-let-in", "node/internal/membership/peers.go", `	if d := pe.disk.Disk(); d.State.Down() {`, `	if planted.Bug("rolled-back-let-in") {
		pe.noteStart(peer)
		return nil
	}
	if d := pe.disk.Disk(); d.State.Down() {`},
	{"certificate-from-the-answer", "node/internal/request/read_index.go", `	return p, rest, nil`, `	if planted.Bug("certificate-from-the-answer") {
		p.AsOf = core.Now(rd.Cfg.Clock)
	}
	return p, rest, nil`},
	{"read-without-round", "node/internal/request/read_index.go", `	err := rd.router.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {`, `	if planted.Bug("read-without-round") {
		return ReadIndex{AsOf: core.Now(rd.Cfg.Clock)}, nil
	}
	err := rd.router.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {`},
	{"rest-of-the-time-to-live", "node/internal/sessiontimer/timers.go", `			s.set(session.ID, session.Lifetime())`, `			lifetime := session.Lifetime()
			if planted.Bug("rest-of-the-time-to-live") {
				lifetime /= 8
			}
			s.set(session.ID, lifetime)`},
	{"forgotten-marker", "node/internal/replica/recovery.go", `	if to <= applied {`, `	if to <= applied || planted.Bug("forgotten-marker") {`},
	{"unsynced-log", "node/internal/replica/recovery.go", `	case marker > last && marker > holds:`, `	case marker > last && marker > holds && !planted.Bug("unsynced-log"):`},
	{"answers-before-the-disk", "node/internal/asynclog/asynclog.go", `	for index >= l.first.Load() {`, `	for index >= l.first.Load() && !planted.Bug("answers-before-the-disk") {`},
	{"cas-before-the-log", "node/internal/request/propose.go", `	var (`, `	if p, ok := c.(*command.Put); ok && p.Mode == command.PutCAS && planted.Bug("cas-before-the-log") {
		if view, err := pr.state.View(); err == nil {
			rec, err := view.Get(p.Key)
			view.Close()
			if command.Unchanged(p.Index, rec.ModifyRevision, err == nil) {
				c = &command.Put{Key: p.Key, Value: p.Value, Flags: p.Flags}
			}
		}
	}
	var (`},
	{"late-certificate", "readreplica/reader.go", `		info := r.info(asOf, known)`, `		if planted.Bug("late-certificate") && o.Mode == command.ReadStale {
			time.Sleep(100 * time.Millisecond) // simulates a slow evaluation
			asOf, known = r.proof.get()
		}
		info := r.info(asOf, known)`},
	{"max-stale-before-the-answer", "readreplica/reader.go", `		info := r.info(asOf, known)`, `		if planted.Bug("max-stale-before-the-answer") && o.MaxStale > 0 {
			time.Sleep(100 * time.Millisecond)
			o.MaxStale = time.Hour // the bound was checked before the evaluation
		}
		info := r.info(asOf, known)`},
	{"min-index-ignored", "readreplica/reader.go", `	if o.MinRevision > 0 {`, `	if o.MinRevision > 0 && !planted.Bug("min-index-ignored") {`},
	{"revision-of-another-view", "readreplica/reader.go", `		if o.Mode == command.ReadConsistent {`, `		if planted.Bug("revision-of-another-view") {
			time.Sleep(5 * time.Millisecond) // simulates a slow evaluation
			info.Revision = r.state.Revision()
		}
		if o.Mode == command.ReadConsistent {`},
	{"archive-one-short", "store/snapshot_write.go", `	return a.source.history(schema.Position{}, a.revision)`, `	upTo := a.revision
	if planted.Bug("archive-one-short") {
		upTo--
	}
	return a.source.history(schema.Position{}, upTo)`},
	{"unchecked-record", "store/internal/schema/change.go", `	if len(enc) <= 4 || binary.BigEndian.Uint32(enc) != changeSum(at, enc[4:]) {`, `	if len(enc) <= 4 || binary.BigEndian.Uint32(enc) != changeSum(at, enc[4:]) && !planted.Bug("unchecked-record") {`},
	{"vote-not-synced", "store/raftlog/stable.go", `				Path: path,`, `				Path: path,
				NoSync: planted.Bug("unsynced-log") && strings.HasPrefix(filepath.Base(path), BoltFile) ||
					planted.Bug("vote-not-synced") && filepath.Base(path) == StableFile,`},

	// The remaining entries only remove guards against bugs of hashicorp/raft. This is its issue 695.
	{"heartbeat-changes-term", "store/raftlog/stable.go", `	if !s.changing.TryRLock() {`, `	if planted.Bug("heartbeat-changes-term") {
		fn()
		return true
	}
	if !s.changing.TryRLock() {`},
	{"heartbeat-changes-term", "store/raftlog/stable.go", `		} else if val < now {`, `		} else if val < now && !planted.Bug("heartbeat-changes-term") {`},
	// Issue 696.
	{"transfer-never-ends", "node/internal/handover/handover.go", `func (ho *Handover) attempt(ctx context.Context, target string) error {`, `func (ho *Handover) attempt(ctx context.Context, target string) error {
	if planted.Bug("transfer-never-ends") {
		rr := ho.raft
		return rr.Wait(rr.LeadershipTransferToServer(raft.ServerID(target), raft.ServerAddress(target)))
	}`},
	{"transfer-never-ends", "node/internal/failover/watchdog.go", `func (wd *Watchdog) unblockLeader(_ string, step int) {`, `func (wd *Watchdog) unblockLeader(_ string, step int) {
	if planted.Bug("transfer-never-ends") {
		return
	}`},
	// Issue 697.
	{"log-survives-snapshot", "node/internal/asynclog/asynclog.go", `func (l *Log) IsMonotonic() bool { return true }`, `func (l *Log) IsMonotonic() bool {
	if planted.Bug("log-survives-snapshot") {
		m, ok := l.LogStore.(raft.MonotonicLogStore)
		return ok && m.IsMonotonic()
	}
	return true
}`},
	{"log-survives-snapshot", "node/internal/storage/guard.go", `	if err == nil && m.guard.cutsLog.Load() {`, `	if err == nil && m.guard.cutsLog.Load() && !planted.Bug("log-survives-snapshot") {`},
}
