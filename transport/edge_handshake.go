package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
)

// edgeHandshakeTimeout limits the handshake of an edge link on the accepting side.
const edgeHandshakeTimeout = DefaultDialTimeout + peerproto.MaxRoundTrip

// DialEdge performs an edge's side of the handshake on a connection that it has opened, to a member
// or to another edge of its site. It closes nc if it fails.
func DialEdge(ctx context.Context, nc net.Conn, self command.Hello) (l *EdgeLink, err error) {
	uninterrupted := context.AfterFunc(ctx, func() { _ = nc.Close() })
	defer func() {
		if !uninterrupted() {
			l, err = nil, fmt.Errorf("no response: %w", ctx.Err())
		} else if err != nil {
			_ = nc.Close()
		}
	}()
	began := time.Now()
	mine := greeting{Hello: self, Edge: true, Records: !IsEncrypted(nc), Parts: true}
	sum, err := writeGreeting(nc, purposeEdge, mine)
	if err != nil {
		return nil, err
	}
	_, theirs, err := readGreeting(nc)
	if err != nil {
		return nil, err
	}
	if err := checkEdgePeer(nc, &mine, &theirs); err != nil {
		return nil, &RefusedError{Peer: theirs.Name, Err: err}
	}
	if len(theirs.Refusal) > 0 {
		return nil, &RefusedError{Peer: theirs.Name, ByPeer: true, Err: decodePeerError(theirs.Hello, theirs.Refusal)}
	}
	l = newEdgeLink(nc, &mine, &theirs, sum, theirs.sum)
	l.roundTrip = time.Since(began)
	l.startDialed()
	return l, nil
}

// AcceptEdge performs the handshake on a connection that has arrived at an edge's own port. Only
// other edges of the same site are accepted. It closes nc if it fails.
func AcceptEdge(nc net.Conn, self command.Hello) (l *EdgeLink, err error) {
	defer func() {
		if err != nil {
			_ = nc.Close()
		}
	}()
	if err := nc.SetDeadline(time.Now().Add(edgeHandshakeTimeout)); err != nil {
		return nil, err
	}
	p, theirs, err := readGreeting(nc)
	if err != nil {
		return nil, err
	}
	return acceptEdge(nc, p, greeting{Hello: self, Edge: true, Records: !IsEncrypted(nc), Parts: true}, theirs)
}

// acceptEdge validates the greeting of an edge, and responds to it.
func acceptEdge(nc net.Conn, p purpose, mine, theirs greeting) (*EdgeLink, error) {
	err := checkEdgePeer(nc, &mine, &theirs)
	if p != purposeEdge || !theirs.Edge {
		err = fmt.Errorf("%s is an edge, which only the edges of site %s can join", mine.Name, mine.Site)
	}
	if err != nil {
		mine.Refusal = command.EncodeError(err)
	}
	sum, failed := writeGreeting(nc, p, mine)
	if err = errors.Join(err, failed, nc.SetDeadline(time.Time{})); err != nil {
		return nil, err
	}
	return newEdgeLink(nc, &mine, &theirs, sum, theirs.sum), nil
}

// checkEdgePeer returns an error unless the two nodes may share an edge link. Unlike members, they
// may be in different epochs, because an edge moves to a new epoch by following its upstream.
func checkEdgePeer(nc net.Conn, mine, theirs *greeting) error {
	if err := verifyCredential(nc, &theirs.Hello, theirs.Edge); err != nil {
		return err
	}
	// An edge has no say about the cluster, whatever its certificate.
	theirs.MayOnlyLearn = theirs.MayOnlyLearn || theirs.Edge
	switch {
	case theirs.ID == "":
		return errors.New("peer did not send its ID")
	case theirs.ID == mine.ID:
		return errors.New("the address belongs to this node itself")
	case mine.ClusterID != "" && theirs.ClusterID != "" && mine.ClusterID != theirs.ClusterID:
		return command.ErrWrongCluster.With("%s is in cluster %s, and %s is in cluster %s", mine.Name, mine.ClusterID, theirs.Name, theirs.ClusterID)
	case mine.Edge && theirs.Edge && mine.Site != theirs.Site:
		return fmt.Errorf("%s is an edge of site %s and %s an edge of site %s, but an edge feeds only its own site",
			mine.Name, mine.Site, theirs.Name, theirs.Site)
	}
	return nil
}

// serveEdge completes the handshake of an edge that has connected to a member, and passes the link
// to Config.Edges.
func (t *Transport) serveEdge(c *conn, theirs greeting) error {
	mine := greeting{Hello: t.hello(), Records: !IsEncrypted(c.Conn), Parts: true}
	l, err := acceptEdge(c.Conn, purposeEdge, mine, theirs)
	if err == nil || errors.Is(err, command.ErrWrongCluster) {
		t.foreign.note(mine.Hello, theirs.Hello, purposeEdge)
		if theirs.Expects != "" && theirs.ClusterID != mine.ClusterID {
			t.cfg.Node.Mistaken(theirs.Hello, theirs.Expects, false)
		}
	}
	if err != nil {
		return err
	}
	if tc, ok := tcpopt.Unwrap[*net.TCPConn](c.Conn); ok {
		_ = tc.SetKeepAlive(false) // the link has its own, cheaper check
	}
	l.limit = newLimiter(t.cfg.WANRate)
	t.cfg.Edges(t.ctx, l)
	return nil
}
