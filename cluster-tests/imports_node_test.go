package clustertests

// nodeImports is the part of importMap for members, edges and their transport.
var nodeImports = []rule{
	{"transport", []string{
		"command", "internal/peerproto", "internal/util/bytesutil", "internal/util/deadline",
		"internal/util/retry", "internal/util/wake",
	},
		"it moves bytes between nodes, and does not interpret them"},
	{"node/groupcommit", []string{"command", "internal/util/deadline"},
		"it is tested without a node"},
	{"node/internal/asynclog", []string{"command", "internal/util/wake"},
		"it is tested without a node"},
	{"node/internal/linkmap", []string{"internal/peerproto"},
		"it is tested without a node"},
	{"node/internal/pending", []string{"command", "internal/util/wake"},
		"it is tested without a node"},
	{"node/internal/promoter", []string{"command"},
		"it is tested without a node"},
	{"node/internal/sessiontimer", []string{"command"},
		"it is tested without a node"},
	{"node/internal/ledger", []string{"command", "internal/share", "internal/util/retry", "internal/util/wake"},
		"it counts what the store reports, and needs no cluster"},
	{"node/internal/core", []string{
		"command", "internal/peerproto", "internal/share", "internal/util/bytesutil", "internal/util/deadline",
		"internal/util/retry", "internal/util/wake", "node/groupcommit", "node/internal/asynclog", "node/internal/ledger",
		"node/internal/linkmap",
	},
		"it receives its storage and transport through interfaces, so that tests can replace them"},
	{"node/internal/handover", []string{
		"command", "internal/util/retry", "node/groupcommit", "node/internal/core", "node/internal/promoter",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/storage", []string{
		"command", "internal/util/bytesutil", "internal/util/retry", "internal/util/wake", "node/groupcommit",
		"node/internal/asynclog", "node/internal/core", "node/internal/handover",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/replica", []string{
		"command", "internal/util/flight", "internal/util/retry", "internal/util/wake", "node/internal/core",
		"node/internal/storage",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/request", []string{
		"command", "internal/share", "internal/util/bytesutil", "internal/util/deadline", "internal/util/flight",
		"internal/util/retry", "node/groupcommit", "node/internal/core", "node/internal/ledger", "node/internal/pending",
		"node/internal/replica", "node/internal/storage",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/failover", []string{
		"command", "internal/peerproto", "internal/util/bytesutil", "internal/util/retry", "internal/util/wake",
		"node/groupcommit", "node/internal/asynclog", "node/internal/core", "node/internal/handover", "node/internal/linkmap",
		"node/internal/request",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/fleet", []string{
		"command", "internal/util/bytesutil", "internal/util/flight", "node/internal/core", "node/internal/failover",
		"node/internal/request",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/membership", []string{
		"command", "internal/peerproto", "internal/util/bytesutil", "internal/util/retry", "internal/util/wake",
		"node/internal/core", "node/internal/fleet", "node/internal/handover", "node/internal/linkmap",
		"node/internal/promoter", "node/internal/request", "node/internal/storage",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/rollback", []string{
		"command", "internal/util/bytesutil", "internal/util/retry", "node/internal/core", "node/internal/fleet",
		"node/internal/membership", "node/internal/request", "node/internal/storage",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/service", []string{
		"command", "internal/util/bytesutil", "internal/util/retry", "internal/util/wake", "node/groupcommit",
		"node/internal/core", "node/internal/handover", "node/internal/request", "node/internal/rollback",
		"node/internal/sessiontimer", "node/internal/storage",
	},
		"it is a layer of a node, and may use only those below it"},
	{"node/internal/coretest", []string{
		"node/internal/core",
	},
		"it has the fakes for the tests of the layers"},
	{"node", []string{
		"command", "internal/peerproto", "internal/share", "internal/util/bytesutil", "internal/util/retry",
		"node/internal/core", "node/internal/failover", "node/internal/handover", "node/internal/ledger",
		"node/internal/linkmap", "node/internal/membership", "node/internal/replica", "node/internal/request",
		"node/internal/rollback", "node/internal/service", "node/internal/storage",
	},
		"it only assembles, starts and stops the layers"},
	{"readreplica", []string{"command", "internal/homeclock", "internal/util/deadline", "internal/util/retry", "internal/util/wake", "node"},
		"it wraps a node, and reaches the store only through that node"},
	{"readreplica/edge", []string{
		"command", "internal/homeclock", "internal/security/acl", "internal/util/bytesutil", "internal/util/flight", "internal/util/retry",
		"internal/util/wake", "node", "readreplica", "store/disk", "store/subset", "transport",
	},
		"it reaches a member's store only through interfaces, and knows nothing about HTTP"},
	{"internal/agent", []string{
		"command", "docs", "fsm", "http", "internal/backup", "internal/homeclock", "internal/peerproto", "internal/security/acl",
		"internal/security/pki", "internal/security/tlsnet", "internal/share", "internal/transfer", "internal/transfer/jobs",
		"internal/util/atomicfile", "internal/util/bytesutil", "internal/util/problem", "internal/util/retry", "internal/util/wake",
		"node", "readreplica", "readreplica/edge", "store", "store/datadir", "store/disk", "store/raftlog",
		"store/subset", "transport",
	},
		"it assembles a node in the same way for the binary and for tests"},
}
