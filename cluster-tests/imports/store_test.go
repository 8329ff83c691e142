package imports

// storeImports is the part of importMap for the state on disk and the state machine.
var storeImports = []rule{
	{"store/disk", []string{"command", "internal/util/retry"},
		"it knows a volume, but nothing about the data on it"},
	{"store/boltfile", []string{"command"},
		"it reads bbolt's files without bbolt, whatever they contain"},
	{"store/raftlog/logtest", nil,
		"it generates log entries for tests"},
	{"store/raftlog", []string{
		"command", "internal/peerproto", "internal/util/atomicfile", "internal/util/bytesutil",
		"store/boltfile", "store/disk",
	},
		"it stores Raft's log and votes, which the state never touches"},
	{"store/internal/schema", []string{"command", "internal/util/bytesutil"},
		"it encodes records, and does no I/O"},
	{"store/internal/marker", []string{"command", "internal/util/atomicfile", "internal/util/bytesutil", "store/disk"},
		"it stores one index and the time since, independently of the state file"},
	{"store/internal/pages", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "store/boltfile", "store/disk",
	},
		"it holds all knowledge of bbolt's page format"},
	{"store/internal/keysort", []string{"command", "store/disk", "store/internal/schema"},
		"it sorts keys in temporary files"},
	{"store/internal/pipe", nil,
		"it passes bytes between goroutines"},
	{"store/internal/watch", []string{"command"},
		"it wakes blocking queries, on members and on edges"},
	{"store/internal/storetest", nil,
		"it has helpers for the tests of the store"},
	{"store/datadir", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "store/boltfile", "store/disk",
		"store/internal/pages", "store/raftlog",
	},
		"it manages the directory and the identity, and does not open the state"},
	{"store/subset", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "store/boltfile", "store/disk",
		"store/internal/schema", "store/internal/watch",
	},
		"it stores an edge's replica, which shares no format with a member's state"},
	{"store/snapfile", []string{
		"command", "internal/util/bytesutil", "store/disk", "store/internal/keysort", "store/internal/pipe",
		"store/internal/schema",
	},
		"it reads and writes snapshot files, which tools do without a state"},
	{"store/check", []string{
		"command", "store/boltfile", "store/datadir", "store/internal/marker", "store/internal/pages",
		"store/internal/schema", "store/raftlog",
	},
		"it verifies files independently of the engine that wrote them"},
	{"store", []string{
		"command", "internal/util/atomicfile", "internal/util/bytesutil", "internal/util/retry", "internal/util/wake",
		"store/boltfile", "store/check", "store/datadir", "store/disk", "store/internal/keysort", "store/internal/marker",
		"store/internal/pages", "store/internal/pipe", "store/internal/schema", "store/internal/watch", "store/snapfile",
		"store/subset",
	},
		"it owns the state on disk, and knows nothing about the network"},
	{"fsm", []string{"command", "internal/util/bytesutil", "store"},
		"it must be deterministic, so no clock, setting or peer may reach it"},
}
