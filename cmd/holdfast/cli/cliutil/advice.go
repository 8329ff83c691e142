package cliutil

import (
	"encoding/json"
	"errors"
	"regexp"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

const (
	checkHelp    = "check the arguments and flags against the command's --help"
	checkOutcome = "check whether the write took effect before you repeat it"
	otherNode    = "use another node with --http-addr"
)

// adviceByCode holds the command line's advice for each error code. The hints that servers send
// are written for HTTP clients, and may name routes, query parameters or headers.
var adviceByCode = map[string]string{
	"acl_disabled":           "start the nodes with --acl to enable ACLs",
	"ahead":                  otherNode + " while this node replaces its replica",
	"answer_too_large":       "read fewer keys in a transaction that also writes",
	"bad_request":            checkHelp,
	"behind":                 otherNode + ", or read with --stale",
	"broken_journal":         "run holdfast backup journal verify to list the affected files, and holdfast backup journal --repair to set them aside",
	"busy":                   "retry later with fewer concurrent writes; if this continues, run holdfast doctor",
	"unconfirmed":            "correct the change, or accept its effects with --allow KIND",
	"changed":                "another client changed it first, so run the command again",
	"command_level":          "upgrade all nodes first; holdfast nodes shows their versions",
	"compacted":              "use a newer revision, or restore the older one from a backup",
	"contended":              "run the command again when the keys are no longer being written",
	"cut_off":                "run the command again",
	"damaged":                otherNode + ", and run holdfast doctor",
	"data_full":              "delete keys, or raise --max-data-size on every voter",
	"disk_full":              "delete keys, or free or add disk space on the voters",
	"diverged":               otherNode + " while this node repairs its replica",
	"edge_unreachable":       "holdfast nodes --wide shows when the edge was last heard from",
	"fenced":                 "use a node at the new home site; to bring this node back, stop it and run holdfast rejoin",
	"forbidden":              "holdfast acl can shows the token's permissions, and holdfast sites policies shows each site's restrictions",
	"history_away":           otherNode + ", or try again when this node has received the history",
	"home_reachable":         "promote a site only if the home site's voters are lost; to move the leader, run holdfast operator transfer-leader",
	"idempotency_full":       "retry later, or raise --idempotency-bytes on every node",
	"idempotency_key_reused": "use a new idempotency key for each different write",
	"internal":               "see the node's log for the cause",
	"invalid_archive":        "use a complete, unmodified snapshot file, and run only one restore at a time",
	"invalid_command":        "this is a bug in Holdfast; please report it",
	"invalid_job":            "holdfast copy jobs and holdfast copy mirrors list the existing jobs and mirrors",
	"invalid_key":            "remove the leading slash",
	"invalid_session":        "the session may have expired; holdfast session list shows the current sessions",
	"job_not_found":          "holdfast copy jobs and holdfast copy mirrors list them",
	"invalid_rollout":        "nothing was changed; correct the rollout, and check it with --dry-run",
	"rollout_not_found":      "holdfast rollout status lists the rollouts",
	"rollout_conflict":       "check the rollout with holdfast rollout status",
	"key_exists":             "choose another target, or add --overwrite",
	"key_locked":             "stop the lock's holder, or end its session with holdfast session destroy; holdfast session list shows the sessions",
	"method_not_allowed":     "check that the node's version supports this command; holdfast nodes shows the versions",
	"mirrored":               "write to the cluster that owns the keys; holdfast copy mirrors shows the source",
	"name_in_use":            "choose a different name with --node",
	"no_datacenter":          "use the datacenter name that the nodes were started with",
	"await_timeout":          "check holdfast nodes or holdfast backup journals, or allow a longer --wait",
	"lock_unconfirmed":       "do not repeat the writes; acquire the lock again before you rely on it",
	"no_leader":              "check that a majority of the voters is running and reachable from this node; holdfast doctor can find the cause",
	"no_moment":              "choose a time or revision within the coverage that holdfast backup status shows",
	"no_target":              "holdfast nodes --all lists the sites and their members",
	"no_ttl":                 "add --ttl to make the key expire",
	"not_a_number":           "set the key to a whole number, or delete it so that it counts from 0",
	"not_answered":           "read the keys again to get the results",
	"not_journaled":          "check holdfast backup journals; to write without them, run holdfast backup require PREFIX --remove",
	"not_found":              "holdfast kv list shows the existing keys",
	"not_home":               "start the node with --role learner and without --home",
	"not_leader":             "set --http-addr to the leader, which holdfast status shows",
	"not_learner":            "set --http-addr to a learner, because pausing a voter would endanger the quorum",
	"not_stored":             "free space on that node's disk or repair it, and run the command again",
	"not_on_edge":            "set --http-addr to a voter or a learner",
	"out_of_bounds":          "the counter was not changed; use a smaller step, or change --min or --max",
	"outside_subset":         "run holdfast kv list --held for the keys of this edge, or set --http-addr to a voter or a learner",
	"not_ready":              "wait until the node is ready, or " + otherNode,
	"outcome_unknown":        checkOutcome,
	"paused":                 "run holdfast replica resume, or " + otherNode + "; a paused node serves reads with --stale, but no writes or logins",
	"peer_failed":            "see the leader's log for the cause",
	"plan_changed":           "run the command without --confirm to review the current plan",
	"quota_exceeded":         "delete keys under that prefix, or raise its quota with holdfast quota set",
	"schema_violation":       "correct the key or its value; holdfast schema list shows the schemas",
	"issuer_unavailable":     "check that the voters can reach the auth method's issuer; the leader's log has the cause",
	"remote_failed": "check that the other store's address has its client port, and that the node that runs the job can reach it; " +
		"for HTTPS, also check the CA certificate",
	"removed":              "start the node with an empty --data-dir to join again" + command.KeepDataDir,
	"reply_too_large":      "use a longer prefix, or export the keys with holdfast kv export",
	"request_cancelled":    checkOutcome,
	"request_stalled":      "check the network, and run the command again",
	"revision_not_reached": "raise --wait, or check the node's lag with holdfast nodes",
	"session_not_found":    "the session may have expired; holdfast session list shows the current sessions",
	"stale_epoch":          "another site was promoted, so stop the node and run holdfast rejoin",
	"stopping":             otherNode,
	"tls_required":         "start the node with --tls auto or --tls files",
	"too_large":            "send less data at once; --max-value on the nodes limits the size of a value",
	"too_many_connections": "close idle connections, or raise --max-connections or --max-connections-per-address on the node",
	"too_many_requests":    "retry later, or raise the token's --rate-limit or the node's --rate-per-address",
	"too_stale":            "raise --max-stale, or repair the node's link to the leader",
	"unknown_journal":      "holdfast backup journals lists the journals",
	"unknown_path":         "check that the node's version supports this command; holdfast nodes shows the versions",
	"unknown_edge":         "holdfast nodes lists the edges",
	"unknown_site":         "holdfast nodes --all lists the sites",
	CodeUnreachable:        "check the nodes, and the addresses and certificates of holdfast proxy",
	"went_back": "the node rejoins as a new member once a majority of the voters runs without it; or move its data directory away and start it again" +
		command.KeepDataDir,
	"wrong_certificate": "give the node its own certificate; see holdfast operator join-token",
	"wrong_cluster":     "check --join, or use an empty --data-dir to join this cluster as a new member" + command.KeepDataDir,
	"wrong_identity":    "check the nodes' --advertise-raft addresses",
}

// noTokenAdvice is the advice for a request that was denied because it had no token. The denial
// does not show whether the cluster has been bootstrapped, so the advice covers both cases.
const noTokenAdvice = "no token was given: set HOLDFAST_TOKEN or --token; a cluster gets its first token once, from holdfast acl bootstrap, and all others from holdfast acl token create"

// cutOffAdvice is the advice for a request that needs the leader, at a site that is cut off.
const cutOffAdvice = "repair the site's link, or set --http-addr to a node at the home site"

// httpTerms matches the parts of a hint that make sense only to an HTTP client: routes, methods,
// headers and query parameters.
var httpTerms = regexp.MustCompile(`/v1/|\b(GET|PUT|POST|DELETE)\b|\bX-[A-Z]|Idempotency-Key|(^|[ (])\?[a-z]|(^|[ (])[a-z_]+=\S|` +
	`\b(max_stale|min_index|first_rev|last_rev|openapi)\b|percent-encode|query parameter|\bheader\b`)

// adviceByReason takes precedence over adviceByCode. Empty advice means that the message has the remedy.
var adviceByReason = map[command.Reason]string{
	command.ReasonNoToken:        noTokenAdvice,
	command.ReasonLoginDenied:    "compare the JWT's claims with holdfast acl auth-method read and holdfast acl binding-rule list",
	command.ReasonHiddenKeys:     "use a token that can read all the keys, or export only the readable ones with holdfast kv export --partial",
	command.ReasonNoSuchPolicy:   "holdfast acl policy list shows the existing policies",
	command.ReasonNoSuchRole:     "holdfast acl role list shows the existing roles",
	command.ReasonTargetNotEmpty: "",
	command.ReasonNoCA:           "",
}

// advice returns the remedy for an error with the given code, reason and hint. It keeps a hint
// that is specific to this failure, such as the ACL rule that is missing, unless it is about HTTP.
func advice(code string, reason command.Reason, hint string) string {
	if specific, ok := adviceByReason[reason]; ok {
		return specific
	}
	switch general, known := adviceByCode[code]; {
	case reason == command.ReasonCutOff:
		return strings.TrimSuffix(hint, "; "+command.ErrNoLeader.Hint) + "; " + cutOffAdvice
	case httpTerms.MatchString(hint), known && (hint == "" || hint == defaultHint(code)):
		return general
	}
	return hint
}

// defaultHint returns the hint of the error in package command that has the given code, or "".
func defaultHint(code string) string {
	encoded, _ := json.Marshal(map[string]string{"code": code}) // a map of strings always marshals
	if e, ok := errors.AsType[*command.Error](command.DecodeError(encoded)); ok {
		return e.Hint
	}
	return ""
}

// Remedy returns advice for an error from the cluster, or "" if there is none.
func Remedy(err error) string {
	if e, ok := errors.AsType[*client.UnreachableError](err); ok {
		return unreachableRemedy(e)
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		return advice(e.Code, e.Reason, e.Hint)
	}
	if e, ok := errors.AsType[*command.Error](err); ok {
		return advice(e.Code, e.Reason, e.Hint)
	}
	return ""
}
