package imports

// httpImports is the part of importMap for the HTTP server.
var httpImports = []rule{
	{"http/fastconn", []string{"internal/httpwire/header", "internal/httpwire/lockstep"},
		"it parses requests and writes responses, and leaves their meaning to http"},
	{"http/internal/connlimit", nil,
		"it limits connections, whatever they carry"},
	{"http/internal/jsonenc", nil,
		"it encodes JSON, whatever it describes"},
	{"http/internal/guard", []string{"command", "internal/acl"},
		"it enforces a token's permissions on a store, and knows nothing about requests or responses"},
	{"http/internal/kvjson", []string{"command", "http/internal/jsonenc", "internal/httpwire/compact"},
		"it encodes records and changes, for responses and change streams alike"},
	{"http/internal/feed", []string{"command", "http/internal/jsonenc", "http/internal/kvjson", "internal/httpwire/compact", "internal/util/bytesutil", "internal/util/retry", "internal/util/wake"},
		"it reads and encodes changes once for all streams, and leaves connections and tokens to http"},
	{"http", []string{
		"command", "http/fastconn", "http/internal/connlimit", "http/internal/feed", "http/internal/guard", "http/internal/jsonenc",
		"http/internal/kvjson", "internal/feature/backup/undo", "internal/condition", "internal/effect", "internal/httpwire/compact",
		"internal/httpwire/multiplex", "internal/feature/copying/keycopy", "internal/feature/copying/remotecopy", "internal/feature/rollouts/rollout", "internal/acl",
		"internal/feature/security/login", "internal/feature/teams/share", "internal/feature/rollouts/sitereport", "internal/util/bytesutil", "internal/util/retry",
		"internal/util/termsafe", "internal/util/units", "internal/util/wake", "internal/feature/schemas/valueschema", "ui",
	},
		"it declares the interfaces that it needs, so that the API is tested without a cluster"},
}
