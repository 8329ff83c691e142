package clustertests

// cliImports is the part of importMap for the command line.
var cliImports = []rule{
	{"internal/cli/otlp", nil,
		"it exports spans, whatever they describe"},
	{"internal/cli/cliutil", []string{
		"client", "command", "internal/transfer", "internal/util/atomicfile", "internal/util/bytesutil",
		"internal/util/problem", "internal/util/termsafe", "internal/util/units", "store/datadir",
	},
		"it has the helpers that all commands share"},
	{"internal/cli/agentcmd", []string{
		"command", "http", "internal/agent", "internal/cli/cliutil", "internal/cli/otlp", "internal/devtools/cutnet",
		"internal/devtools/devcluster", "internal/security/pki", "internal/util/atomicfile", "internal/util/problem",
		"internal/util/retry", "node", "readreplica/edge", "store/disk", "transport",
	},
		"it turns flags into the configuration of an agent"},
	{"internal/cli/doctor", []string{
		"client", "command", "internal/cli/agentcmd", "internal/cli/cliutil", "internal/security/login",
		"internal/util/problem", "internal/util/units", "store/disk",
	},
		"it sees nodes from outside, as an operator does"},
	{"internal/cli/display", []string{
		"client", "command", "internal/cli/cliutil", "internal/util/problem", "internal/util/termsafe",
		"internal/util/units",
	},
		"it only formats values"},
	{"internal/cli/proctree", []string{"internal/cli/cliutil"},
		"it manages processes, whatever they run"},
	{"internal/cli/follow", []string{"client", "command", "internal/cli/cliutil", "internal/cli/display"},
		"it only reports the health of a follower"},
	{"internal/cli/kvexport", []string{"client", "command", "internal/cli/cliutil"},
		"it defines a file format"},
	{"internal/cli/guard", []string{
		"client", "command", "internal/cli/cliutil", "internal/security/acl", "internal/transfer", "internal/util/problem",
	},
		"its checks serve several command groups, so it depends on none"},
	{"internal/cli/consistency", []string{
		"client", "command", "internal/cli/cliutil", "internal/cli/display", "internal/cli/follow", "internal/cli/guard",
		"internal/util/problem",
	},
		"it turns flags into options of the client"},
	{"internal/cli/origin", []string{
		"client", "command", "internal/cli/cliutil", "internal/cli/guard", "internal/cli/kvexport",
		"internal/configfiles/document", "internal/configfiles/keydir", "internal/util/atomicfile",
	},
		"it describes files, whichever command has written them"},
	{"internal/cli/keyfile", []string{
		"command", "internal/cli/cliutil", "internal/cli/guard", "internal/cli/kvexport", "internal/cli/origin",
		"internal/transfer", "internal/transfer/foreign", "internal/util/problem", "store",
	},
		"it reads files for several command groups"},
	{"internal/cli/undohint", []string{"client", "internal/cli/cliutil", "internal/cli/kvexport"},
		"it only prints a command line"},
	{"internal/cli/sitescmd", []string{
		"client", "command", "internal/cli/cliutil", "internal/cli/display", "internal/cli/guard",
		"internal/util/atomicfile", "internal/util/bytesutil", "internal/util/problem", "internal/util/units",
		"store/datadir",
	},
		"it shows the parts of a cluster"},
	{"internal/cli/aclcmd", []string{
		"client", "command", "internal/agent", "internal/cli/cliutil", "internal/cli/display", "internal/cli/follow",
		"internal/cli/guard", "internal/configfiles/document", "internal/security/acl", "internal/security/login",
		"internal/util/atomicfile", "internal/util/problem", "internal/util/retry", "internal/util/units",
	},
		"it manages access through the client"},
	{"internal/cli/quotacmd", []string{
		"client", "command", "internal/cli/cliutil", "internal/cli/display", "internal/cli/guard", "internal/util/problem",
		"internal/util/units",
	},
		"it manages quotas through the client"},
	{"internal/cli/operatorcmd", []string{
		"client", "command", "internal/agent", "internal/cli/agentcmd", "internal/cli/cliutil", "internal/cli/display",
		"internal/cli/guard", "internal/security/pki", "internal/util/atomicfile", "internal/util/problem",
		"internal/util/retry", "internal/util/termsafe", "internal/util/units", "node", "store", "store/datadir",
		"transport",
	},
		"it maintains members and their data directories"},
	{"internal/cli/lockcmd", []string{
		"client", "command", "internal/cli/cliutil", "internal/cli/consistency", "internal/cli/display",
		"internal/cli/follow", "internal/cli/guard", "internal/cli/proctree", "internal/util/problem",
		"internal/util/retry", "internal/util/termsafe",
	},
		"it holds locks through the client"},
	{"internal/cli/clitest", []string{
		"client", "command", "internal/cli/agentcmd", "internal/cli/cliutil", "internal/cli/display",
		"internal/cli/proctree", "internal/devtools/devcluster", "store", "store/datadir", "store/raftlog",
	},
		"tests inside the command groups use it, so it imports only agentcmd of them"},
	{"internal/cli", []string{
		"client", "command", "internal/backup/journal", "internal/cli/aclcmd", "internal/cli/agentcmd",
		"internal/cli/cliutil", "internal/cli/consistency", "internal/cli/display", "internal/cli/doctor",
		"internal/cli/follow", "internal/cli/guard", "internal/cli/keyfile", "internal/cli/kvexport",
		"internal/cli/lockcmd", "internal/cli/operatorcmd", "internal/cli/origin", "internal/cli/proctree",
		"internal/cli/quotacmd", "internal/cli/sitescmd", "internal/cli/undohint", "internal/configfiles/document",
		"internal/configfiles/keydir", "internal/configfiles/keysync", "internal/devtools/bench",
		"internal/devtools/devcluster", "internal/security/acl", "internal/transfer", "internal/transfer/foreign",
		"internal/transfer/jobs", "internal/util/bytesutil", "internal/util/problem", "internal/util/retry",
		"internal/util/termsafe", "internal/util/units", "internal/util/wake", "store",
	},
		"it assembles the command groups"},
	{"cmd/holdfast", []string{"internal/cli", "internal/cli/cliutil"},
		"it only starts the CLI"},
}
