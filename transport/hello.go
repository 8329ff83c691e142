package transport

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A connection begins with
//
//	magic (4) | version (1) | purpose (1) | length (4) | greeting (JSON)
//
// from the side that dialled, answered by the same from the other side. Nothing
// else is sent before the answer was read and found good.
const (
	magic           = "HFDT"
	protocolVersion = 1
	prefaceSize     = len(magic) + 2 + 4
	maxGreeting     = 64 << 10
)

// purpose is what a connection is for, all its life.
type purpose uint8

const (
	purposeRaft purpose = 1
	purposeCall purpose = 2
	purposeCopy purpose = 3
	// purposeWatch shows that the process at the other end lives, see watch.go.
	purposeWatch purpose = 4
	// purposeProbe is added to the purpose of a probe connection, see probe.go. It is not sent.
	purposeProbe purpose = 0x80
)

func (p purpose) String() string {
	switch p {
	case purposeRaft:
		return "raft"
	case purposeCall:
		return "call"
	case purposeCopy:
		return "copy"
	case purposeWatch:
		return "watch"
	case purposeRaft | purposeProbe, purposeCall | purposeProbe:
		return "probe"
	}
	return fmt.Sprintf("purpose %d", uint8(p))
}

var errVersion = errors.New("peer speaks node protocol version")

// greeting is what each side says first.
type greeting struct {
	command.Hello
	// Forks are the epochs behind the first that this side knows.
	Forks []command.Fork `json:"forks,omitempty"`
	// Want is the server id the dialler means to reach; empty: anyone.
	Want string `json:"want,omitempty"`
	// Packs: compressed replication is understood, see raftPacked.
	Packs bool `json:"packs,omitempty"`
	// Records: what follows may travel in records, and does if both sides say so.
	Records bool `json:"records,omitempty"`
	// Probe, from the side that dialled, asks for a probe connection. The other side confirms it.
	Probe bool `json:"probe,omitempty"`
	// Refusal is why the accepting side will not talk, see command.EncodeError.
	Refusal json.RawMessage `json:"refusal,omitempty"`
	// Sum is the checksum of all before it, in eight hexadecimal digits; empty from a peer
	// that knows none. It stays the last field.
	Sum string `json:"sum,omitempty"`

	sum uint32 // Sum, once it was checked
}

// noSum is in the place of Sum while that is made.
const noSum = "00000000"

// RefusedError reports that two nodes reached each other and one would not talk.
// Nothing was sent. errors.Is sees its cause.
type RefusedError struct {
	// Peer is the id or the address that was dialled.
	Peer string
	// ByPeer: the other side refused this node. Otherwise this node refused it,
	// so that an ErrStaleEpoch, say, speaks of the peer and not of this node.
	ByPeer bool
	Err    error
}

// Error implements error.
func (e *RefusedError) Error() string {
	if e.ByPeer {
		return fmt.Sprintf("refused by %s: %v", e.Peer, e.Err)
	}
	return fmt.Sprintf("connection to %s given up: %v", e.Peer, e.Err)
}

// Unwrap gives the cause.
func (e *RefusedError) Unwrap() error { return e.Err }

// OfPeer reports whether the cause speaks of the peer and not of this node.
func (e *RefusedError) OfPeer() bool { return !e.ByPeer }

// hello is this node as it introduces itself now.
func (t *Transport) hello() command.Hello {
	h := t.cfg.Node.Hello()
	if h.RaftAddr == "" {
		h.RaftAddr = t.advertise
	}
	return h
}

// checkPeer applies the transport's own rules to a peer.
func checkPeer(self, peer command.Hello, p purpose) error {
	switch {
	case peer.ID == "":
		return errors.New("peer did not say its id")
	case p == purposeCall && (self.ClusterID == "" || peer.ClusterID == ""):
		return nil // one of them is about to join
	case self.ClusterID == "":
		return command.ErrWrongCluster.With("%s is not in a cluster yet", self.Name)
	case peer.ClusterID == "":
		return command.ErrWrongCluster.With("%s is not in a cluster yet", peer.Name)
	case self.ClusterID != peer.ClusterID:
		return command.ErrWrongCluster.With("%s is in %s, %s in %s", self.Name, self.ClusterID, peer.Name, peer.ClusterID)
	case self.Epoch == 0 || peer.Epoch == 0:
		return nil // one of them has only promised to belong to it: it is being formed
	case peer.Epoch < self.Epoch:
		return command.ErrStaleEpoch.With("%s is at epoch %d, %s at %d", peer.Name, peer.Epoch, self.Name, self.Epoch)
	case peer.Epoch > self.Epoch:
		// Without the code: it would say that the other side is the old one.
		return fmt.Errorf("%s is at epoch %d, before epoch %d of %s", self.Name, self.Epoch, peer.Epoch, peer.Name)
	}
	return nil
}

// greeting is what this node says first.
func (t *Transport) greeting(want string, encrypted bool) greeting {
	return greeting{Hello: t.hello(), Forks: t.cfg.Node.Forks(), Want: want, Packs: true, Records: !encrypted}
}

// checkForks looks whether two nodes of one cluster have parted: whether one of them does
// not live in the epoch yet that the other knows of, which is then told, or another
// site became home for each of them.
func (t *Transport) checkForks(mine, theirs *greeting) error {
	if mine.ClusterID == "" || mine.ClusterID != theirs.ClusterID || mine.Epoch == 0 {
		return nil
	}
	for _, a := range mine.Forks {
		for _, b := range theirs.Forks {
			if a.Epoch == b.Epoch && !command.SameFork(a, b) {
				err := fmt.Errorf("%s knows %s as the home of epoch %d, %s knows %s: two sites were promoted, each without the other; stop one of the two homes and rejoin its nodes",
					mine.Name, a.Site, a.Epoch, theirs.Name, b.Site)
				if _, told := t.apart.LoadOrStore(b.Site+b.At.String(), true); !told {
					t.log.Error("another home is met", "error", err, a.Site, wroteSince(mine.Hello, a), b.Site, wroteSince(theirs.Hello, b))
				}
				return err
			}
		}
	}
	if _, newer := command.ForkAfter(theirs.Forks, mine.Epoch); newer && !theirs.MayOnlyLearn {
		// A later epoch fences this node, so a learner's word is not enough. The new home's leader dials every member.
		t.cfg.Node.Newer(theirs.Forks)
	}
	return nil
}

// wroteSince says what the home of an epoch has written that another one of that epoch has not,
// as far as one of its nodes knows.
func wroteSince(h command.Hello, f command.Fork) string {
	if h.Revision < f.Begins {
		return fmt.Sprintf("went on from revision %d", f.Revision)
	}
	return fmt.Sprintf("went on from revision %d, and has written %d revisions since, up to %d", f.Revision, h.Revision-f.Begins, h.Revision)
}

// welcome is the accepting side of the introduction. On success the connection
// has its purpose and belongs to its peer.
func (t *Transport) welcome(c *conn) error {
	if err := c.SetDeadline(time.Now().Add(t.cfg.DialTimeout + peerproto.MaxRoundTrip)); err != nil {
		return err
	}
	p, theirs, err := readGreeting(c)
	if errors.Is(err, errVersion) {
		// Our preface tells the other side what it met.
		_, _ = writeGreeting(c, p, greeting{})
	}
	if err != nil {
		return err
	}
	c.purpose, c.remote = p, theirs.Hello
	mine := t.greeting("", isEncrypted(c.Conn))
	proof := prove(c, &theirs.Hello)
	c.remote = theirs.Hello
	var apart error
	if proof == nil { // news of another home fences this node
		apart = t.checkForks(&mine, &theirs)
	}
	switch {
	case proof != nil:
		err = proof
	case p == purposeRaft && theirs.MayOnlyLearn:
		err = onlyLearns(theirs.Hello)
	case p < purposeRaft || p > purposeWatch:
		err = fmt.Errorf("connection for unknown %v", p)
	case apart != nil:
		err = apart
	case theirs.Want != "" && theirs.Want != mine.ID:
		err = command.ErrWrongIdentity.With("%s was wanted, this is %s", theirs.Want, mine.ID)
	default:
		err = checkPeer(mine.Hello, theirs.Hello, p)
	}
	if err == nil {
		err = t.cfg.Node.Check(theirs.Hello)
	}
	if err != nil {
		mine.Refusal = command.EncodeError(err)
		_, _ = writeGreeting(c, p, mine) // the refusal stands, heard or not
		return err
	}
	if mine.Probe = theirs.Probe; mine.Probe {
		c.purpose |= purposeProbe
	}
	// Before the answer: whoever has read it may rely on being known here.
	t.introduced(c, theirs.Hello)
	sum, err := writeGreeting(c, p, mine)
	if err != nil {
		return err
	}
	if theirs.Records && mine.Records {
		c.useRecords(theirs.sum, sum, false)
	}
	c.peer.announce()
	return c.SetDeadline(time.Time{})
}

// dial connects to addr for a purpose. want is the id that must answer there;
// empty takes anyone. Errors are plain network errors or a RefusedError: nothing
// but the introduction was sent.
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
	c.purpose, c.dialled = p, true
	// The end of ctx interrupts the introduction, which knows no contexts.
	uninterrupted := context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })
	began := time.Now()
	hello, err := t.introduce(c, want, addr)
	if !uninterrupted() && err == nil {
		err = ctx.Err()
	}
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}
	if err != nil {
		c.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("no answer: %w", ctx.Err())
		}
		return nil, dialError(want, addr, err)
	}
	t.introduced(c, hello)
	if c.far != nil {
		c.peer.noteRoundTrip(time.Since(began))
	}
	return c, nil
}

func dialError(want, addr string, err error) error {
	if want == "" {
		return fmt.Errorf("connect to %s: %w", addr, err)
	}
	return fmt.Errorf("connect to %s at %s: %w", want, addr, err)
}

// introduce is the dialling side of the introduction.
func (t *Transport) introduce(c *conn, want, addr string) (command.Hello, error) {
	mine := t.greeting(want, isEncrypted(c.Conn))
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
	c.remote, c.packs, c.probes = theirs.Hello, theirs.Packs, theirs.Probe
	name := want
	if name == "" {
		name = addr
	}
	if err := prove(c, &theirs.Hello); err != nil {
		return command.Hello{}, &RefusedError{Peer: addr, Err: err}
	}
	c.remote = theirs.Hello
	apart := t.checkForks(&mine, &theirs)
	own := checkPeer(mine.Hello, theirs.Hello, p)
	switch {
	case apart != nil:
		return command.Hello{}, &RefusedError{Peer: name, Err: apart}
	case want != "" && theirs.ID != want:
		return command.Hello{}, &RefusedError{Peer: name, Err: command.ErrWrongIdentity.With("%s was wanted, %s answered", want, theirs.ID)}
	case errors.Is(own, command.ErrStaleEpoch):
		return command.Hello{}, &RefusedError{Peer: name, Err: own}
	case len(theirs.Refusal) > 0:
		reason := errorFrom(theirs.Hello, theirs.Refusal)
		t.cfg.Node.Refused(theirs.Hello, reason)
		return command.Hello{}, &RefusedError{Peer: name, ByPeer: true, Err: reason}
	case own == nil && p == purposeRaft && theirs.MayOnlyLearn && t.cfg.Node.Votes(theirs.ID):
		own = onlyLearns(theirs.Hello) // its answers would count as a voter's
	case own == nil:
		own = t.cfg.Node.Check(theirs.Hello)
	}
	if own != nil {
		return command.Hello{}, &RefusedError{Peer: name, Err: own}
	}
	if theirs.Records && mine.Records {
		c.useRecords(sum, theirs.sum, true)
	}
	return theirs.Hello, nil
}

// dialPeer connects to a node wherever it may be.
func (t *Transport) dialPeer(ctx context.Context, p purpose, id string) (c *conn, err error) {
	peer := t.peer(id)
	err = fmt.Errorf("no address of %s is known", id)
	for _, addr := range t.addresses(id) {
		if c, err = t.dial(ctx, p, id, addr); err == nil || ctx.Err() != nil {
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

// greetingSum gives the place of the checksum in a greeting that has one, and what it must be.
func greetingSum(b []byte) (digits []byte, sum uint32) {
	end := len(b) - len(`"}`)
	digits = b[end-len(noSum) : end]
	sum = bytesutil.CRC32C(0, b[:end-len(noSum)])
	return digits, sum
}

// Introduction finds out who sends by the first bytes that come from a node port, and how many more
// it needs to know; 0 when it knows, or never will. It is for who stands between nodes.
func Introduction(b []byte) (peer command.Hello, missing int) {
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
		return 0, g, errors.New("this is a port for clients: name the node's port for other nodes (--raft)")
	}
	if string(pre[:len(magic)]) != magic {
		return 0, g, errors.New("not a Holdfast node")
	}
	rest := pre[len(magic):]
	if rest[0] != protocolVersion {
		return 0, g, fmt.Errorf("%w %d, this build version %d", errVersion, rest[0], protocolVersion)
	}
	n := binary.BigEndian.Uint32(rest[2:])
	if n > maxGreeting {
		return 0, g, fmt.Errorf("introduction of %d bytes is too long", n)
	}
	whole := append(pre[:], make([]byte, n)...)
	body := whole[prefaceSize:]
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, g, err
	}
	if err := json.Unmarshal(body, &g); err != nil {
		return 0, g, fmt.Errorf("introduction cannot be read: %w", err)
	}
	if g.Records || g.Sum != "" {
		digits, sum := greetingSum(whole)
		if g.Sum != string(digits) || g.Sum != fmt.Sprintf("%08x", sum) {
			return 0, g, fmt.Errorf("introduction: %w", errChanged)
		}
		g.sum = sum
	}
	return purpose(rest[1]), g, nil
}
