package agenttest

import (
	"errors"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// PausedLearner starts a learner on a disk of its own, and pauses it.
func (w *World) PausedLearner(home *Host) *Host {
	h := w.Add("east-1", "east", command.RoleLearner, home)
	OnDisk(h, "400m")
	w.Start(h)
	w.AwaitConnected(h)
	_, _, err := h.KV().PauseReplica(w.Ctx)
	w.Must(err)
	return h
}

// ExpectTokens checks the result of a stale read with each token.
func (h *Host) ExpectTokens(want error, tokens ...client.Token) {
	h.World.Helper()
	for _, token := range tokens {
		if _, _, err := h.As(token.SecretID).Get(h.World.Ctx, "key", client.Stale()); !errors.Is(err, want) {
			h.World.Fatalf("the token %s gets %v, want %v", token.AccessorID, err, want)
		}
	}
}

func (h *Host) DeleteTokens(tokens ...client.Token) {
	h.World.Helper()
	for _, token := range tokens {
		_, err := h.KV().DeleteToken(h.World.Ctx, token.AccessorID)
		h.World.Must(err)
	}
}
