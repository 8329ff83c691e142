// Package ui holds the web page that the HTTP API serves at /ui/. It is a client
// of the public API like any other, has no build step, and loads nothing from
// elsewhere.
//
//	app.js    the frame: it opens the view that a link names
//	views/    one file for each view, and for the tree and the cluster's findings
//	actions/  what a person changes, each with its dialogs
//	kit/      what they share: elements, the API, state, values, differences
//
// The tests that drive it in a browser are in cluster-tests/page.
package ui

import "embed"

// Files are the page, index.html, and its parts.
//
//go:embed index.html app.js style.css icon.svg actions kit views
var Files embed.FS
