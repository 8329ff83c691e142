// Package fsm is the replicated state machine. It deterministically turns committed Raft entries
// into changes of the store. Equal logs produce equal stores, revision by revision, on every node
// and regardless of restarts.
//
// The outcome of a command depends only on its entry and on the state before it. The package reads
// no clock, generates no random numbers and uses no local configuration. Limits are checked before
// a command is proposed, and the current time is the stamp of the entry.
//
// The package starts no goroutines. hashicorp/raft calls it from a single goroutine.
package fsm
