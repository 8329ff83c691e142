package transport

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// The dialing side starts the handshake by sending
//
//	magic (4) | version (1) | purpose (1) | length (4) | greeting (JSON)
//
// and the accepting side responds in the same format. Nothing else is sent until the response has
// been read and validated.
const (
	magic           = "HFDT"
	protocolVersion = 1
	prefaceSize     = len(magic) + 2 + 4
	maxGreeting     = 64 << 10
)

// purpose identifies the kind of traffic that a connection carries. It is fixed for the life of the
// connection.
type purpose uint8

const (
	purposeRaft     purpose = 1
	purposeCall     purpose = 2
	purposeTransfer purpose = 3
	// purposeWatch connections carry liveness pings; see watch.go.
	purposeWatch purpose = 4
	// purposeEdge connections link an edge to its upstream; see edge_link.go.
	purposeEdge purpose = 5
	// purposeNewestEpoch is a flag with which CallNewestEpoch calls dial. It is not sent.
	purposeNewestEpoch purpose = 0x40
	// purposeProbe is a flag that is added to the purpose of a probe connection; see probe.go. The
	// flag is used only locally and is not sent.
	purposeProbe purpose = 0x80
)

func (p purpose) String() string {
	switch p {
	case purposeRaft:
		return "raft"
	case purposeCall:
		return "call"
	case purposeTransfer:
		return "copy"
	case purposeWatch:
		return "watch"
	case purposeEdge:
		return "edge"
	case purposeRaft | purposeProbe, purposeCall | purposeProbe:
		return "probe"
	}
	return fmt.Sprintf("purpose %d", uint8(p))
}

var errVersion = errors.New("peer speaks node protocol version")

// greeting is the message that each side sends in the handshake.
type greeting struct {
	command.Hello
	// Forks lists the promotions of a site to home site that the sender knows of. Each one began a
	// new epoch.
	Forks []epochs.Fork `json:"forks,omitempty"`
	// Want is the server ID that the dialing side expects to reach. If it is empty, any node will
	// do.
	Want string `json:"want,omitempty"`
	// Resumes is set by the accepting side of a Raft connection if it can continue an interrupted request.
	Resumes bool `json:"resumes,omitempty"`
	// Commits is set by the accepting side of a Raft connection if it accepts raftCommit messages.
	Commits bool `json:"commits,omitempty"`
	// Packs is set if the sender accepts raftCompressed messages.
	Packs bool `json:"packs,omitempty"`
	// Records is set if the sender can use checksummed records after the handshake. Records are
	// used if both sides set it.
	Records bool `json:"records,omitempty"`
	// Probe is set by the dialing side to request a probe connection, and by the accepting side to
	// confirm it.
	Probe bool `json:"probe,omitempty"`
	// Edge is set if the sender is an edge.
	Edge bool `json:"edge,omitempty"`
	// Parts is set if the sender accepts large frames in parts on an edge link.
	Parts bool `json:"parts,omitempty"`
	// Refusal is the accepting side's reason for rejecting the connection, encoded by
	// command.EncodeError.
	Refusal json.RawMessage `json:"refusal,omitempty"`
	// Sum is the checksum of all preceding bytes, as eight hexadecimal digits. It is empty if the
	// peer's version does not send checksums. Sum must remain the last JSON field.
	Sum string `json:"sum,omitempty"`

	sum uint32 // the value of Sum, after it has been verified
}

// noSum is the placeholder for greeting.Sum while the checksum is computed.
const noSum = "00000000"

// RefusedError reports that two nodes connected, but one of them rejected the other during the
// handshake. No request was sent. The error wraps its cause.
type RefusedError struct {
	// Peer is the server ID or address that was dialed.
	Peer string
	// ByPeer is true if the peer rejected this node. If it is false, this node rejected the peer,
	// and a cause such as ErrStaleEpoch describes the peer rather than this node.
	ByPeer bool
	Err    error
	// Remote describes the peer, if that has sent the refusal.
	Remote command.Hello
}

// Error implements error.
func (e *RefusedError) Error() string {
	if e.ByPeer {
		return fmt.Sprintf("rejected by %s: %v", e.Peer, e.Err)
	}
	return fmt.Sprintf("this node rejected %s: %v", e.Peer, e.Err)
}

// Unwrap returns the cause.
func (e *RefusedError) Unwrap() error { return e.Err }

// OfPeer reports whether the cause describes the peer rather than this node.
func (e *RefusedError) OfPeer() bool { return !e.ByPeer }

// hello returns this node's current identity for a handshake.
func (t *Transport) hello() command.Hello {
	h := t.cfg.Node.Hello()
	if h.RaftAddr == "" {
		h.RaftAddr = t.advertise
	}
	return h
}

// errNotJoined rejects a connection that needs both nodes to be members. It is a normal step of a
// join: the leader begins to replicate before the new member has recorded the cluster's ID.
var errNotJoined = errors.New("has not joined a cluster yet")

// checkPeer returns an error unless the peer's cluster ID and epoch are compatible with this node's
// for a connection with purpose p.
func checkPeer(self, peer command.Hello, p purpose) error {
	switch {
	case peer.ID == "":
		return errors.New("peer did not send its ID")
	case p == purposeCall && (self.ClusterID == "" || peer.ClusterID == ""):
		return nil // one of the nodes is about to join
	case self.ClusterID == "":
		return fmt.Errorf("%s %w", self.Name, errNotJoined)
	case peer.ClusterID == "":
		return fmt.Errorf("%s %w", peer.Name, errNotJoined)
	case self.ClusterID != peer.ClusterID:
		return command.ErrWrongCluster.With("%s is in cluster %s, and %s is in cluster %s", self.Name, self.ClusterID, peer.Name, peer.ClusterID)
	case self.Epoch == 0 || peer.Epoch == 0:
		return nil // the cluster is being formed; one node has only agreed to join it
	case peer.Epoch < self.Epoch:
		return command.ErrStaleEpoch.With("%s is in epoch %d, and %s is in epoch %d", peer.Name, peer.Epoch, self.Name, self.Epoch)
	case peer.Epoch > self.Epoch:
		// Do not use ErrStaleEpoch here. The peer would conclude that its own epoch is the stale
		// one.
		return fmt.Errorf("%s is in epoch %d, which is older than epoch %d of %s", self.Name, self.Epoch, peer.Epoch, peer.Name)
	}
	return nil
}

// checkMember asks the node whether it accepts the peer. One that seems too old gets no data, but may
// still make calls, with which a node that has been upgraded updates its record.
func (t *Transport) checkMember(peer command.Hello, p purpose) error {
	err := t.cfg.Node.Check(peer)
	if err != nil || (p != purposeRaft && p != purposeTransfer) {
		return err
	}
	if err = t.cfg.Node.CheckProtocol(peer); err != nil {
		if _, told := t.logged.LoadOrStore(err.Error(), true); !told {
			t.log.Error("refused a member", "error", err)
		}
	}
	return err
}

// greeting returns this node's handshake message.
func (t *Transport) greeting(want string, encrypted bool) greeting {
	return greeting{Hello: t.hello(), Forks: t.cfg.Node.Forks(), Want: want, Packs: true, Records: !encrypted}
}

// checkForks compares the epochs that two nodes of one cluster know of. It returns an error if they
// name different home sites for the same epoch. If the peer knows of an epoch later than this
// node's, checkForks calls Node.Newer.
func (t *Transport) checkForks(mine, theirs *greeting) error {
	if mine.ClusterID == "" || mine.ClusterID != theirs.ClusterID || mine.Epoch == 0 {
		return nil
	}
	for _, a := range mine.Forks {
		for _, b := range theirs.Forks {
			if a.Epoch == b.Epoch && !epochs.SameFork(a, b) {
				err := fmt.Errorf("according to %s, %s is the home site of epoch %d, but according to %s it is %s: two sites were promoted independently; stop one of them and rejoin its nodes",
					mine.Name, a.Site, a.Epoch, theirs.Name, b.Site)
				t.noteCompetingHome(command.Rival{Node: theirs.Name, Revision: max(theirs.Revision, b.Begins), Home: b.Site, Promoted: b.At})
				if _, told := t.logged.LoadOrStore(b.Site+b.At.String(), true); !told {
					t.log.Error("found a second home site", "error", err,
						a.Site, describeDivergence(mine.Hello, a), b.Site, describeDivergence(theirs.Hello, b))
				}
				return err
			}
		}
	}
	if _, newer := epochs.ForkAfter(theirs.Forks, mine.Epoch); newer && !theirs.MayOnlyLearn {
		// Learning of a later epoch fences this node, so the report is not trusted if the peer has
		// only a learner's certificate. Ignoring it is harmless, because the leader of the new home
		// site dials every member anyway.
		for i, f := range theirs.Forks {
			if f.Succeeds > 0 && f.Epoch == theirs.Epoch && f.Contact == "" {
				theirs.Forks[i].Contact = theirs.RaftAddr
			}
		}
		t.cfg.Node.Newer(theirs.Forks)
	}
	return nil
}

// describeDivergence returns a phrase for a log message that says how many revisions a site has
// written since it was promoted to home site. f records the promotion, and h is the greeting of the
// node whose revision is used.
func describeDivergence(h command.Hello, f epochs.Fork) string {
	if h.Revision < f.Begins {
		return fmt.Sprintf("was promoted at revision %d", f.Revision)
	}
	return fmt.Sprintf("was promoted at revision %d, and has since written %d revisions, up to revision %d", f.Revision, h.Revision-f.Begins, h.Revision)
}

// awaitGreeting reads the greeting on an accepted connection, and sets the connection's purpose.
func (t *Transport) awaitGreeting(c *conn) (greeting, error) {
	if err := c.SetDeadline(time.Now().Add(t.cfg.DialTimeout + peerproto.MaxRoundTrip)); err != nil {
		return greeting{}, err
	}
	p, theirs, err := readGreeting(c)
	if errors.Is(err, errVersion) {
		// Send our preface, so that the peer can report the version mismatch.
		_, _ = writeGreeting(c, p, greeting{})
	}
	c.purpose, c.remote = p, theirs.Hello
	return theirs, err
}

// acceptHandshake validates a member's greeting and responds to it. On success, c is attached to
// its peer.
func (t *Transport) acceptHandshake(c *conn, theirs greeting) (err error) {
	p := c.purpose
	mine := t.greeting("", IsEncrypted(c.Conn))
	identityErr := verifyCertificate(c, &theirs.Hello)
	c.remote = theirs.Hello
	if identityErr == nil {
		identityErr = t.checkNotCopy(c, mine.Hello)
	}
	var forkErr error
	if identityErr == nil { // only an authenticated peer may fence this node
		forkErr = t.checkForks(&mine, &theirs)
		t.foreign.note(mine.Hello, theirs.Hello, p)
	}

	switch {
	case identityErr != nil:
		err = identityErr
	case p == purposeRaft && theirs.MayOnlyLearn:
		err = learnerCertificateError(theirs.Hello)
	case p < purposeRaft || p > purposeWatch:
		err = fmt.Errorf("connection for unknown %v", p)
	case forkErr != nil:
		err = forkErr
	case theirs.Want != "" && theirs.Want != mine.ID:
		err = command.ErrWrongIdentity.With("expected node %s, but this is node %s", theirs.Want, mine.ID)
		if theirs.ClusterID != mine.ClusterID {
			t.cfg.Node.Mistaken(theirs.Hello, theirs.Want, p == purposeRaft)
		}
	default:
		err = checkPeer(mine.Hello, theirs.Hello, p)
	}
	if err == nil {
		err = t.checkMember(theirs.Hello, p)
	}
	if err != nil {
		mine.Refusal = command.EncodeError(err)
		_, _ = writeGreeting(c, p, mine) // the connection is rejected even if this write fails
		return err
	}

	mine.Probe = theirs.Probe
	if mine.Probe {
		c.purpose |= purposeProbe
	}
	mine.Resumes = c.purpose == purposeRaft
	mine.Commits = c.purpose == purposeRaft

	// Register the peer before responding. Once the peer has read the response, it may rely on this
	// node knowing it.
	t.register(c, theirs.Hello)
	sum, err := writeGreeting(c, p, mine)
	if err != nil {
		return err
	}
	if theirs.Records && mine.Records {
		c.useRecords(theirs.sum, sum, false)
	}
	c.peer.reconnected.Notify()
	return c.SetDeadline(time.Time{})
}

// dial connects to addr and performs the handshake for purpose p. want is the expected server ID,
// or empty to accept any node. The error is a network error or a RefusedError, and means that
// nothing but the handshake was sent.
func (t *Transport) dial(ctx context.Context, p purpose, want, addr string) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.dialTimeout(want))
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()

	var roundTrip time.Duration
	if want != "" {
		roundTrip = t.RoundTrip(want)
	}
	nc, err := t.connect(ctx, addr, roundTrip)
	if err != nil {
		return nil, dialError(want, addr, err)
	}
	c, ok := t.track(nc)
	if !ok {
		return nil, command.ErrStopping
	}
	c.purpose, c.dialed = p&^purposeNewestEpoch, true
	// The handshake does not take a context, so interrupt it with a deadline in the past.
	uninterrupted := context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })
	began := time.Now()
	hello, err := t.dialHandshake(c, want, addr, p&purposeNewestEpoch != 0)
	if !uninterrupted() && err == nil {
		err = ctx.Err()
	}
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}
	if err != nil {
		c.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("no response: %w", ctx.Err())
		}
		return nil, dialError(want, addr, err)
	}
	t.register(c, hello)
	if c.shaper != nil {
		c.peer.noteRoundTrip(time.Since(began))
	}
	return c, nil
}

func dialError(want, addr string, err error) error {
	if op, ok := err.(*net.OpError); ok && op.Op == "dial" && op.Addr != nil && op.Addr.String() == addr {
		if call, ok := op.Err.(*os.SyscallError); ok {
			err = call.Err // the wrappers would only repeat the address and the word "connect"
		}
	}
	if want == "" {
		return fmt.Errorf("connect to %s: %w", addr, err)
	}
	return fmt.Errorf("connect to %s at %s: %w", want, addr, err)
}

// dialHandshake runs the dialing side of the handshake and returns the peer's identity.
func (t *Transport) dialHandshake(c *conn, want, addr string, newestEpoch bool) (command.Hello, error) {
	mine := t.greeting(want, IsEncrypted(c.Conn))
	if newestEpoch {
		mine.Starts, mine.Revision, mine.Applied, mine.LastIndex = 0, 0, 0, 0
		mine.Epoch = max(mine.Epoch, epochs.Latest(mine.Forks))
	}
	mine.Probe = c.purpose&purposeProbe != 0
	p := c.purpose &^ purposeProbe
	sum, err := writeGreeting(c, p, mine)
	if err != nil {
		return command.Hello{}, err
	}

	_, theirs, err := readGreeting(c)
	if err != nil {
		return command.Hello{}, err
	}
	c.remote = theirs.Hello

	name := want
	if name == "" {
		name = addr
	}
	if err := verifyCertificate(c, &theirs.Hello); err != nil {
		return command.Hello{}, &RefusedError{Peer: addr, Err: err}
	}
	c.remote = theirs.Hello
	if err := t.checkNotCopy(c, mine.Hello); err != nil {
		return command.Hello{}, &RefusedError{Peer: name, Err: err}
	}

	forkErr := t.checkForks(&mine, &theirs)
	own := checkPeer(mine.Hello, theirs.Hello, p)
	switch {
	case forkErr != nil:
		return command.Hello{}, &RefusedError{Peer: name, Err: forkErr}
	case want != "" && theirs.ID != want:
		return command.Hello{}, &RefusedError{Peer: name, Err: command.ErrWrongIdentity.With("expected node %s, but node %s responded", want, theirs.ID)}
	case errors.Is(own, command.ErrStaleEpoch):
		return command.Hello{}, &RefusedError{Peer: name, Err: own}
	case errors.Is(own, errNotJoined):
		// The peer rejects the connection too.
		return command.Hello{}, &RefusedError{Peer: name, ByPeer: true, Err: own}
	case len(theirs.Refusal) > 0:
		reason := decodePeerError(theirs.Hello, theirs.Refusal)
		if errors.Is(own, command.ErrWrongCluster) && command.ClassesCannotJoin.Has(reason) {
			reason = own // the removals and lockouts of another cluster do not apply to this node
		}
		t.cfg.Node.Refused(theirs.Hello, reason)
		return command.Hello{}, &RefusedError{Peer: name, ByPeer: true, Err: reason, Remote: theirs.Hello}
	case own == nil && p == purposeRaft && theirs.MayOnlyLearn && t.cfg.Node.Votes(theirs.ID):
		own = learnerCertificateError(theirs.Hello) // Raft would count its responses as a voter's
	case own == nil:
		own = t.checkMember(theirs.Hello, p)
	}
	if own != nil {
		return command.Hello{}, &RefusedError{Peer: name, Err: own}
	}

	if theirs.Records && mine.Records {
		c.useRecords(sum, theirs.sum, true)
	}
	return theirs.Hello, nil
}

// dialPeer connects to the node with the given server ID, trying each of its known addresses.
func (t *Transport) dialPeer(ctx context.Context, p purpose, id string) (c *conn, err error) {
	peer := t.peer(id)
	err = fmt.Errorf("the address of %s is unknown", id)
	dial := func(ctx context.Context, addr string) (*conn, error) { return t.dial(ctx, p, id, addr) }
	for a := range netdial.InTurn(ctx, t.addresses(id), netdial.Preference, dial, func(c *conn) { _ = c.Close() }) {
		if c, err = a.Result, a.Err; err == nil || ctx.Err() != nil {
			break
		}
	}
	switch {
	case p >= purposeProbe:
	case err == nil:
		peer.traffic[p].dialFailure.Store(nil)
	case ctx.Err() == nil:
		peer.traffic[p].dialFailure.Store(&dialFailure{err, time.Now()})
	}
	return c, err
}

func writeGreeting(w io.Writer, p purpose, g greeting) (sum uint32, err error) {
	g.Sum = noSum
	body, err := json.Marshal(g)
	if err != nil {
		return 0, err
	}
	b := make([]byte, 0, prefaceSize+len(body))
	b = append(b, magic...)
	b = append(b, protocolVersion, byte(p))
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	b = append(b, body...)
	digits, sum := greetingSum(b)
	hex.Encode(digits, binary.BigEndian.AppendUint32(nil, sum))
	_, err = w.Write(b)
	return sum, err
}

// greetingSum returns the part of an encoded greeting that holds the checksum digits, and the
// checksum of the bytes before them.
func greetingSum(b []byte) (digits []byte, sum uint32) {
	end := len(b) - len(`"}`)
	digits = b[end-len(noSum) : end]
	sum = bytesutil.CRC32C(0, b[:end-len(noSum)])
	return digits, sum
}

// ParseHandshake parses the sender's identity from b, the first bytes of a connection between
// nodes. If b is incomplete, missing is the number of additional bytes needed. If b is not a valid
// handshake, ParseHandshake returns a zero Hello and 0. It is meant for proxies between nodes.
func ParseHandshake(b []byte) (peer command.Hello, missing int) {
	if !strings.HasPrefix(magic, string(b[:min(len(b), len(magic))])) {
		return peer, 0
	}
	if len(b) < prefaceSize {
		return peer, prefaceSize - len(b)
	}
	size := prefaceSize + int(binary.BigEndian.Uint32(b[len(magic)+2:]))
	if size > prefaceSize+maxGreeting {
		return peer, 0
	}
	if len(b) < size {
		return peer, size - len(b)
	}
	if json.Unmarshal(b[prefaceSize:size], &peer) != nil {
		return command.Hello{}, 0
	}
	return peer, 0
}

func readGreeting(r io.Reader) (purpose, greeting, error) {
	var g greeting
	var pre [prefaceSize]byte
	if _, err := io.ReadFull(r, pre[:]); err != nil {
		return 0, g, err
	}
	if string(pre[:len(magic)]) == "HTTP" {
		return 0, g, errors.New("this is a client port (--http); use the node's peer port (--raft)")
	}
	if string(pre[:len(magic)]) != magic {
		return 0, g, errors.New("not a Holdfast node")
	}
	rest := pre[len(magic):]
	if rest[0] != protocolVersion {
		return 0, g, fmt.Errorf("%w %d, but this node speaks version %d", errVersion, rest[0], protocolVersion)
	}
	n := binary.BigEndian.Uint32(rest[2:])
	if n > maxGreeting {
		return 0, g, fmt.Errorf("handshake of %d bytes is too long", n)
	}
	whole := append(pre[:], make([]byte, n)...)
	body := whole[prefaceSize:]
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, g, err
	}
	if err := json.Unmarshal(body, &g); err != nil {
		return 0, g, fmt.Errorf("invalid handshake: %w", err)
	}
	if g.Records || g.Sum != "" {
		digits, sum := greetingSum(whole)
		if g.Sum != string(digits) || g.Sum != fmt.Sprintf("%08x", sum) {
			return 0, g, fmt.Errorf("handshake: %w", errCorruptInTransit)
		}
		g.sum = sum
	}
	return purpose(rest[1]), g, nil
}

// Identify returns the identity of the node that currently listens at addr, verifying only its
// certificate. Peers normally compare the number of times that a node has started with the number
// they saw before, to detect a rolled-back disk. Identify skips that check by reporting 0 starts,
// as if this node had not opened its data directory.
func (t *Transport) Identify(ctx context.Context, addr string) (command.Hello, error) {
	ctx, cancel := context.WithTimeout(ctx, t.dialTimeout(""))
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	nc, err := t.connect(ctx, addr, 0)
	if err != nil {
		return command.Hello{}, dialError("", addr, err)
	}
	c, ok := t.track(nc)
	if !ok {
		return command.Hello{}, command.ErrStopping
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })()
	mine := t.greeting("", IsEncrypted(c.Conn))
	mine.Starts = 0
	if _, err := writeGreeting(c, purposeCall, mine); err != nil {
		return command.Hello{}, dialError("", addr, err)
	}
	_, theirs, err := readGreeting(c)
	if err == nil {
		err = verifyCertificate(c, &theirs.Hello)
	}
	if err != nil {
		return command.Hello{}, dialError("", addr, err)
	}
	return theirs.Hello, nil
}
