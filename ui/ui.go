// Package ui embeds the web UI that the HTTP API serves at /ui/. The UI uses only the public API,
// has no build step, and loads nothing from other origins.
//
//	app.js    the application shell, which opens the view that the URL selects
//	views/    one file per view, plus the key tree and the parts of the cluster view
//	actions/  operations that change data or the cluster, with their dialogs
//	kit/      shared code: DOM helpers, the API client, state, values and diffs
//
// The browser tests are in cluster-tests/page.
package ui

import "embed"

// Files holds index.html and the assets that it loads.
//
//go:embed index.html app.js style.css icon.svg actions kit views
var Files embed.FS
