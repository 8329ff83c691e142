package client

import "context"

// plainText takes the body of an answer as it is.
type plainText string

// Metrics returns those of the server that answers, in Prometheus' text format.
func (c *Client) Metrics(ctx context.Context) (string, Meta, error) {
	text, meta, err := call[plainText](ctx, c, localRequest("/metrics"))
	return string(text), meta, err
}
