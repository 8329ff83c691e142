package client

import "context"

// plainText takes the body of an answer as it is.
type plainText string

// Metrics returns those of the server that answers, in Prometheus' text format.
func (c *Client) Metrics(ctx context.Context) (string, Meta, error) {
	var v plainText
	meta, err := c.getLocal(ctx, "/metrics", &v)
	return string(v), meta, err
}
