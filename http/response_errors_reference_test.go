package http

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

const errorsIntro = `<!-- Generated from the code by http/response_errors_reference_test.go. Run "make docs" to regenerate. -->

# Error codes

The body of an error response is plain text, as Consul's clients expect. If the request has the header
~Accept: application/json~, the body is a JSON object with a code, a message and a hint that suggests a remedy:

~~~json
{"error":"compacted","message":"revision has been compacted","hint":"read at a newer revision"}
~~~

Codes are stable, so programs should match the code. Messages and hints may change, and a message is often followed by
details. A node that is at a connection limit or cannot start always responds in plain text, and sends the code in the
~X-Holdfast-Error~ header.

A ~forbidden~ error has the field ~"local":true~ if the refusal may concern only this node or its site, as with a site
policy, or with another site's session or token. The request had no effect, and a node at another site may accept it.

## Did my write happen?

- After ~outcome_unknown~, ~request_cancelled~, ~peer_failed~ and ~internal~, the write **may have happened**. Read the
  key before you retry, or send writes with an ~Idempotency-Key~ header, which makes a retry safe (see the
  [HTTP API](api/README.md)).
- After ~remote_failed~, the other store of a job or mirror **may have been changed**. Check ~holdfast copy jobs~.
- After ~not_answered~, the transaction **was applied**. Read the keys again to get its result.
- After ~await_timeout~, the write **was committed**, but the journals or sites have not confirmed it. Do not repeat the write; check
  ~holdfast backup journals~ or ~holdfast nodes~.
- After ~revision_not_reached~ from a CLI command with ~--await~, the write **was committed**, but no awaited site holds its keys.
  Otherwise, this code comes from a read or from a wait for an earlier revision, which write nothing.
- After ~compacted~ or ~history_away~ in response to a transaction that you repeated with the same ~Idempotency-Key~,
  the first attempt **was applied**, but the node no longer has the values that it returned.
- After any other code in the table below, a single write or transaction wrote nothing. That says nothing about an
  earlier attempt whose outcome was unknown.

Operations that take several steps can fail with **any** code after they have written something:

| Operation | What may remain after an error |
|---|---|
| an import, an undo, a large copy or move, a restore of a prefix, ~backup journal recover~ | the batches or keys that were already written |
| a job or a mirror | the keys that were already copied, deleted or made read-only |
| ~holdfast lock~, or ~Lock~ in the Go client | the session and its lock, until the session expires |

A restore of the whole cluster is atomic. If it fails with ~outcome_unknown~, it may have replaced all the data.

In the HTTP API, a write whose [wait for sites or journals](api/writes.md#waiting-for-replication) times out gets ~await_timeout~.
The write is committed, and the error has its revision and its result. A write that gets no response at
all may have happened.

## Codes

The last column applies to a single write or transaction. [Did my write happen?](#did-my-write-happen) has the details.

| Code | Status | Message | What to do | Written? |
|---|---|---|---|---|
`

const errorsOutro = `
Consul's lock clients retry only on status 500, so all leadership errors use it. For compatibility with Consul, an
invalid field of a session (~bad_request~) also gets 500. So does a listing of keys or sessions that takes too long
(~reply_too_large~).

## Responses without a code

| Status | Body | Meaning |
|---|---|---|
| 404 | empty | The key does not exist, or the prefix has no keys. |
| 409 | ~false~ | The condition of a write with ~?strict~ failed. |
| 409 | ~{"Results":null,"Errors":[...]}~ | The transaction failed, and nothing was written. |
| 412 | ~false~ | The ~If-Match~ or ~If-None-Match~ condition failed. |
| 431 | plain text | The request line or the headers exceed 64 KiB. |

## Codes of the Go client and the CLI

The CLI prints the code of an error only with ~--json~. It uses the codes of the HTTP API, and these:

| Code | From | Meaning | Written? |
|---|---|---|---|
| ~condition_failed~ | CLI | The condition of a write or transaction failed. | no |
| ~cut_off~ | Go client, CLI | The response was interrupted. | **maybe** |
| ~failed~ | CLI | The failure has no other code; read the message. | **maybe** |
| ~interrupted~ | CLI | The command was interrupted, for example with Ctrl-C. | **maybe** |
| ~invalid_key~ | Go client, CLI | The key begins with a slash. | no |
| ~unreachable~ | CLI, [proxy](api/proxy.md#errors) | No node could be reached. | no |

If a write was sent and its response was lost, both report ~outcome_unknown~. The exceptions for
[operations with several steps](#did-my-write-happen) apply to these codes too.

## Common errors

### no_leader

The cluster has no leader, this node cannot reach the leader (for example because its site is cut off), or the leader
cannot commit writes. The hint and ~/readyz~ name the cause. A request waits 7 seconds for a leader before it fails. If
the problem has already lasted for a while, a write waits only 1 second. See
[Troubleshooting](../recover/troubleshoot.md).

### outcome_unknown

This error is rare. After a change of leader, a node normally finds out what happened to a write, and retries it if it
was not applied. It gives up only if it fails itself, or cannot reach a majority of the voters for 7 seconds. If the
message mentions free space, the leader's disk has no room even for deletes.

### behind

There is a leader, but after 7 seconds this node had not yet applied the revision that the read needs.

### busy

The leader's write queue is full, the write timed out in that queue, or this node has no memory left for request
bodies. The message says which.

### compacted

The revision is no longer retained, was written by a home site that has since been lost, or never existed in this
cluster. Read at the revision in the ~X-Holdfast-Oldest~ header or later. A client that follows changes must start again
from the current state.
`

// errorDoc is one row of the table of error codes.
type errorDoc struct{ code, status, message, remedy string }

// ownErrorDocs describes the codes that this package defines. Most have many different messages.
var ownErrorDocs = []errorDoc{
	{codeBadRequest, "400", "names the invalid part of the request", "correct the request"},
	{codeReplyTooLarge, "400", "Response is larger than the limit", "list a narrower prefix, or export the keys"},
	{codeACLDisabled, "401", ErrACLDisabled.Text, ErrACLDisabled.Hint},
	{codeUnknownPath, "404", "Invalid path", "see /v1/openapi.json for all paths"},
	{codeUnknownSite, "404", "No such site, or no such site policy", "list the sites with holdfast nodes"},
	{codeMethodNotAllowed, "405", "method not allowed", "use one of the methods in the hint"},
	{codeStalled, "408", "Request body stalled (no progress for 30 seconds)", "retry the request"},
	{codeUnconfirmed, "409", "The change has effects that the request does not accept", "correct the change, or repeat it with their kinds in the allow parameter"},
	{CodeChanged, "409", "The object was modified after the given index", "read it again and retry the change"},
	{codeTooLarge, "413", "names what is too large", "stay within the [limits](limits.md)"},
	{codeTooManyConns, "429, 503", "too many connections from one address (429) or in total (503)", "reuse connections, or try another node"},
	{codeCancelled, "500", "Request was cancelled", "read the key before you retry a write"},
	{codeNoDatacenter, "500", errNoDatacenter.Text, errNoDatacenter.Hint},
	{codeInternal, "500", errInternal.Text, errInternal.Hint},
}

// writtenAfter lists the codes after which a write may have taken effect.
var writtenAfter = map[string]string{
	command.ErrOutcomeUnknown.Code: "**maybe**", command.ErrPeer.Code: "**maybe**", codeCancelled: "**maybe**", codeInternal: "**maybe**",
	command.ErrAwaitTimeout.Code:    "**yes**",
	command.ErrLockUnconfirmed.Code: "**yes**",
	command.ErrNotJournaled.Code:    "**yes**",
	command.ErrNotAnswered.Code:     "**yes**",

	// The CLI uses this code if no site of --await holds the written keys.
	command.ErrRevisionNotReached.Code: "**yes** with --await; otherwise no",

	// The state machine returns these if it cannot rebuild the result of a repeated transaction.
	command.ErrCompacted.Code:   "no, **unless** a transaction was repeated",
	command.ErrHistoryAway.Code: "no, **unless** a transaction was repeated",

	// Only jobs and mirrors use another store, and its response may have been lost.
	command.ErrRemote.Code: "**maybe**, at the other store",
}

func TestReference_Errors(t *testing.T) {
	rows := slices.Clone(ownErrorDocs)
	for code, row := range errorTable {
		p, _ := explain(command.DecodeError(command.EncodeError(&command.Error{Code: code})))
		rows = append(rows, errorDoc{code, fmt.Sprint(row.status), p.Text, cmp.Or(p.Hint, "check the key or prefix")})
	}
	slices.SortFunc(rows, func(a, b errorDoc) int { return strings.Compare(a.code, b.code) })

	sources, _ := filepath.Glob("*.go")
	declared := regexp.MustCompile(`(?m)^\s*(?:const )?[cC]ode[A-Z]\w*\s+= "([a-z_]+)"`)
	for _, name := range sources {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range declared.FindAllStringSubmatch(string(source), -1) {
			if !slices.ContainsFunc(rows, func(r errorDoc) bool { return r.code == m[1] }) {
				t.Errorf("code %s of %s is missing from ownErrorDocs", m[1], name)
			}
		}
	}

	var page strings.Builder
	page.WriteString(errorsIntro)
	for _, r := range rows {
		fmt.Fprintf(&page, "| ~%s~ | %s | %s | %s | %s |\n", r.code, r.status, r.message, r.remedy, cmp.Or(writtenAfter[r.code], "no"))
	}
	page.WriteString(errorsOutro)

	const file = "../docs/reference/errors.md"
	want := strings.ReplaceAll(page.String(), "~", "`") // a raw string cannot contain backticks
	if os.Getenv("UPDATE_DOCS") == "1" {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is out of date; run make docs (read error: %v)", file, err)
	}
}
