// Package cliutil holds the code that holdfast's commands share: connection flags, settings from
// the environment and configuration files, input and output, confirmation prompts, and the mapping
// of errors to messages and exit statuses.
package cliutil

// Version and Commit identify this build. Package main sets them before any command runs.
var Version, Commit string

// VersionReport is the JSON form of a build's version.
type VersionReport struct {
	Version, Commit, Go, Platform string
}
