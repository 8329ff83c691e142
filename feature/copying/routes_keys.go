package copying

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/keycopy"
	"github.com/holdfast-db/holdfast/http"
)

const (
	// maxCopyBody is enough for three keys in which every character is escaped.
	maxCopyBody = 64 << 10
	// copyAttempts is how often a step is planned if other clients change its keys before it commits.
	copyAttempts = 5
)

// putCopy serves PUT /v1/copy.
func putCopy(x *http.Exchange) error { return copyKeys(x, false) }

// putMove serves PUT /v1/move.
func putMove(x *http.Exchange) error { return copyKeys(x, true) }

// copyKeys carries out one step of a copy or a move.
func copyKeys(x *http.Exchange, move bool) error {
	req := keycopy.Request{Move: move, CheckKey: checkTargetKey}
	body, err := x.ReadBody(maxCopyBody, "Request is too large", "send only the fields From, To, Recurse, Overwrite, InSteps, After and Progress")
	if err != nil {
		return err
	}
	if err := http.DecodeStrictly(body, &req.CopyRequest); err != nil {
		return http.BadRequest("Failed to parse body: " + err.Error())
	}

	// An empty prefix stands for the top level, which a forgotten field must not select.
	var given struct{ From, To *string }
	if json.Unmarshal(body, &given) != nil || given.From == nil || given.To == nil {
		return http.ErrMissingKey.Advise("set both From and To")
	}
	x.ReleaseBody()

	if err := checkCopy(x, &req.CopyRequest); err != nil {
		return err
	}
	w, err := x.ParseWaits()
	if err != nil {
		return err
	}

	if req.Recurse {
		release, err := x.AdmitCopy()
		if err != nil {
			return err
		}
		defer release()
	}

	req.Root = x.Root()
	var failure string
	for attempt := 1; attempt <= copyAttempts; attempt++ {
		req.Snapshot = req.InSteps && attempt > copyAttempts/2
		step, _, err := http.ReadFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, req.Plan)
		if err != nil {
			return explainCopy(err)
		}

		if key := step.Result.MaybeEphemeral; key != "" && x.Request.Header.Get(command.HeaderKeepTTLs) == "true" {
			refusal := command.ErrKeyLocked.With("%q may end with a session that this node does not know, but a copy would be permanent", key)
			refusal.Hint = "copy at a voter or learner of the cluster that owns the key, or confirm with holdfast kv cp --allow lifetime"
			return refusal
		}
		if req.After == "" && step.Result.After != "" {
			if err := x.ValidateCopy(&req.CopyRequest, step.Result.After); err != nil {
				return err
			}
		}
		if attempt == 1 && (req.After == "" || x.IsDryRun()) {
			if err := x.ReviewCopy(req.CopyRequest, move, step.Ops); err != nil {
				return err
			}
		}

		if failure, err = commitStep(x, &step, w); err != nil {
			return err
		} else if failure == "" {
			return replyStep(x, &req, step.Result)
		}
	}
	return command.ErrContended.With("%s", failure)
}

// replyStep responds to a committed step. After the last of several, it first reads the source again,
// because a condition on so large a prefix would hold up all other writes.
func replyStep(x *http.Exchange, req *keycopy.Request, res command.CopyResult) error {
	if req.Progress != "" && res.After == "" && !res.SourceChanged {
		var err error
		if res.SourceChanged, err = command.ReadWith(x.Context(), x.Store, command.ReadConsistent, req.ChangedDuringLastStep); err != nil {
			return command.ErrOutcomeUnknown.With("the last step was applied, but the source could not be checked for changes: %v", err)
		}
	}
	return x.ReplyValue(res)
}

// commitStep commits a step and sets the index of its result. If a key has changed since the plan,
// it returns the reason why the transaction failed.
func commitStep(x *http.Exchange, step *keycopy.Step, w http.Waits) (failure string, err error) {
	if len(step.Ops) == 0 {
		x.IndexHeader(step.Result.Index)
		x.AwaitInHeaders(w, step.Result.Index)
		return "", nil
	}
	res, err := x.Propose(&command.Txn{Ops: step.Ops})
	switch {
	case errors.Is(err, command.ErrNotAnswered): // it was applied, and its records are not needed
	case err != nil:
		return "", err
	case !res.OK && res.Txn.Errors[0].Reason() == command.ReasonLockDelay:
		refusal := command.ErrKeyLocked.With("%q lists the holders of a semaphore that waits for an earlier holder", step.Ops[res.Txn.Errors[0].Op].Key)
		refusal.Hint = "retry after that holder's TTL and lock delay"
		return "", refusal
	case !res.OK:
		return res.Txn.Errors[0].What, nil
	}
	step.Result.Index = res.Revision
	return "", nil
}

// checkCopy validates a request, and normalizes its keys.
func checkCopy(x *http.Exchange, req *command.CopyRequest) error {
	if req.Recurse {
		req.From = strings.TrimLeft(req.From, "/")
	} else {
		req.From = x.KeyOf(req.From)
	}
	req.To = strings.TrimLeft(req.To, "/")
	isFolder := func(prefix string) bool { return prefix == "" || strings.HasSuffix(prefix, "/") }
	switch err := cmp.Or(http.CheckKey(req.From), http.CheckKey(req.To), http.CheckKey(req.After)); {
	case err != nil:
		return err
	case req.From == req.To:
		return http.BadRequest("Invalid request: the source and the target are the same").Advise("set From and To to different keys")
	case !req.Recurse && (req.From == "" || req.To == ""):
		return http.ErrMissingKey.Advise("set both From and To")
	case !req.Recurse && (req.InSteps || req.After != ""), req.After != "" && !strings.HasPrefix(req.After, req.From):
		return http.BadRequest("Invalid request: InSteps and After only apply with Recurse, and After must start with From")
	case req.Progress != "" && req.After == "":
		return http.BadRequest("Invalid request: Progress only applies with After")
	case req.Recurse && isFolder(req.From) != isFolder(req.To):
		return http.BadRequest(fmt.Sprintf("Invalid request: only one of the prefixes %q and %q ends with a slash", req.From, req.To)).
			Advise("end both prefixes with a slash")
	case req.Recurse && !x.MayReadTree(req.From):
		// Leaving out the unreadable keys would make an incomplete copy look complete.
		denied := http.Forbidden(fmt.Sprintf("Permission denied: the token may not read all keys under %q", req.From),
			"use a narrower prefix, or another token")
		denied.HintInText = true
		return denied
	}
	return nil
}

// checkTargetKey returns an error unless a copy may create key.
func checkTargetKey(key string) error {
	if key == "" {
		return http.BadRequest("Invalid key: the source prefix is itself a key with a value, flags or a TTL, and its name would be empty at the top level").
			Advise("rename or delete that key first")
	}
	if key[0] == '/' {
		return http.BadRequest("Invalid key: the target " + strconv.Quote(key) + " begins with a slash").Advise("choose another target prefix")
	}
	if len(key) > command.MaxKey {
		return http.BadRequest(fmt.Sprintf("Key is too long: the target that ends with %q has %d bytes, and the limit is %d",
			key[len(key)-40:], len(key), command.MaxKey)).
			Advise("choose a shorter target prefix")
	}
	return http.CheckKey(key)
}

// explainCopy converts the errors of package keycopy to responses.
func explainCopy(err error) error {
	limit := fmt.Sprintf("more than %d keys or %d MiB", command.CopyStepKeys, command.CopyStepBytes>>20)
	switch {
	case errors.Is(err, keycopy.ErrTooLarge):
		return http.TooLarge("The prefix has "+limit+", which is too large for one atomic step", "allow several steps, or use a narrower prefix")
	case errors.Is(err, keycopy.ErrOverlap):
		return http.TooLarge("The prefix has "+limit+", and some would be written under the source prefix", "first copy or move the keys to a third prefix")
	case errors.Is(err, keycopy.ErrProgress):
		return http.BadRequest("Invalid request: Progress does not come from a step in this cluster").Advise("start again without After and Progress")
	}
	return err
}
