package client

import "github.com/holdfast-db/holdfast/command"

// Record is a key with its value and metadata. Most programs use its fields Key and Value, and pass
// ModifyRevision to [CAS]. [command.Record] describes all fields.
type Record = command.Record

// Author identifies the client that made a [Change].
type Author = command.Author

// Verb is the kind of a [TxnOp].
type Verb = command.Verb

// The verbs of a transaction. Index, Session and Delta are fields of [TxnOp].
const (
	VerbSet            = command.VerbSet            // sets the key
	VerbCAS            = command.VerbCAS            // sets the key if its ModifyRevision is Index; 0 means that it must not exist
	VerbLock           = command.VerbLock           // sets the key and locks it for Session
	VerbUnlock         = command.VerbUnlock         // sets the key and releases the lock of Session
	VerbGet            = command.VerbGet            // reads the key, and fails if it does not exist
	VerbGetOrEmpty     = command.VerbGetOrEmpty     // reads the key, which need not exist
	VerbGetTree        = command.VerbGetTree        // reads all keys under a prefix
	VerbCheckIndex     = command.VerbCheckIndex     // fails unless the key's ModifyRevision is Index
	VerbCheckSession   = command.VerbCheckSession   // fails unless Session holds the key's lock
	VerbCheckNotExists = command.VerbCheckNotExists // fails if the key exists
	VerbDelete         = command.VerbDelete         // deletes the key
	VerbDeleteCAS      = command.VerbDeleteCAS      // deletes the key if its ModifyRevision is Index
	VerbDeleteTree     = command.VerbDeleteTree     // deletes all keys under a prefix
	VerbIncr           = command.VerbIncr           // adds Delta to a counter
	VerbRenew          = command.VerbRenew          // restarts the key's TTL
)

// The values of [Behavior].
const (
	BehaviorRelease = command.BehaviorRelease // the session's locks are released, and their keys stay
	BehaviorDelete  = command.BehaviorDelete  // the keys that the session has locked are deleted
)

// The values of [ImportResult].Await.
const (
	AwaitDone    = command.AwaitDone
	AwaitTimeout = command.AwaitTimeout
)

// Report tells the cluster whether a program has applied the keys that it has read. See [Client.Report].
type Report = command.Report

// ReportReceipt is the response to a [Report].
type ReportReceipt = command.ReportReceipt

// SiteState is the state that a [Report] gives.
type SiteState = command.SiteState

// The states that a program can report.
const (
	SiteApplied = command.SiteApplied // the program uses the keys
	SiteFailed  = command.SiteFailed  // the program cannot use the keys, which halts a rollout
	SiteSilent  = command.SiteSilent  // the program is stopping
)

// Plan lists the effects of a change. See [DryRun].
type Plan = command.Plan

// Effect is a harmful consequence of a change that the request itself does not state.
type Effect = command.Effect

// EffectKind classifies an [Effect]. See [AllowEffects].
type EffectKind = command.EffectKind

// The kinds of effects.
const (
	EffectMassDelete   = command.EffectMassDelete   // deletes most keys of a prefix, or keys that a source never covered
	EffectOverwrite    = command.EffectOverwrite    // replaces or deletes newer data
	EffectExpose       = command.EffectExpose       // gives more clients or sites access to keys
	EffectWithdraw     = command.EffectWithdraw     // takes keys from sites or mirrors
	EffectBreakLock    = command.EffectBreakLock    // overwrites or deletes a held lock
	EffectLifetime     = command.EffectLifetime     // makes expiring keys permanent, or the reverse
	EffectWeakenBackup = command.EffectWeakenBackup // makes the backup or a journal protect less
	EffectLockOut      = command.EffectLockOut      // takes access from administrators, tokens or nodes
	EffectMismatch     = command.EffectMismatch     // replaces data from another cluster, root or site
	EffectResync       = command.EffectResync       // makes sites fetch or compare all their keys
)

// BulkChange describes a change of many keys. See [Client.PlanKeys].
type BulkChange = command.BulkChange

// BulkKey is a key that a [BulkChange] writes or deletes.
type BulkKey = command.BulkKey

// BulkSource is the origin of the values of a [BulkChange].
type BulkSource = command.BulkSource
