package node

import (
	"context"
	"errors"
)

// AskJobs puts a question to Config.Jobs of a member, which may be this one.
func (n *Node) AskJobs(ctx context.Context, member string, question []byte) ([]byte, error) {
	return n.callOn(ctx, member, methodJobs, question, n.answerJobs)
}

func (n *Node) answerJobs(ctx context.Context, question []byte) ([]byte, error) {
	if n.cfg.Jobs == nil {
		return nil, errors.New("this node runs no jobs")
	}
	return n.cfg.Jobs(ctx, question)
}
