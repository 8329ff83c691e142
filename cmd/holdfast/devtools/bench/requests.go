package bench

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// Op is a kind of request.
type Op int

// The kinds of requests. The exact guarantees of the reads depend on the target.
const (
	Put        Op = iota
	Get           // a read with the target's default consistency
	Stale         // a read of the server's local state
	Consistent    // a linearizable read
	Txn           // a transaction that sets several keys

	// The remaining kinds need a Library.

	List     // a linearizable read of all keys with their values
	ListKeys // the same without values
	Replay   // a read of the most recent changes, as many as there are keys
	Delete   // a put, followed by a delete of the same key
	Lock     // the acquisition and release of a lock on a key
	OwnLock  // the same, on a key that no other connection uses
	Acquire  // like OwnLock, but with one session for all requests of a connection
	PutTTL   // a put with a TTL of KeyTTL
	ops
)

var opNames = [ops]string{"put", "get", "stale", "consistent", "txn", "list", "keys", "replay", "delete", "lock", "own-lock", "acquire", "ttl"}

// KeyTTL is the TTL of the keys that PutTTL writes.
const KeyTTL = time.Hour

// String returns the name of the Op.
func (o Op) String() string { return opNames[o] }

// OpNames returns the names of all kinds of requests.
func OpNames() []string { return slices.Clone(opNames[:]) }

// OpNamed returns the Op with the given name, and reports whether there is one.
func OpNamed(name string) (Op, bool) {
	i := slices.Index(opNames[:], name)
	return Op(i), i >= 0
}

func (o Op) writes() bool { return o == Put || o == PutTTL || o == Txn || o.writesTwice() }

func (o Op) writesTwice() bool { return o == Delete || o == Lock || o == OwnLock || o == Acquire }

func (o Op) needsLibrary() bool { return o >= List }

// Mix maps each kind of request to its relative weight in the load.
type Mix map[Op]int

// Distribution is the probability distribution from which keys are chosen.
type Distribution string

// The supported distributions.
const (
	// Uniform chooses all keys equally often.
	Uniform Distribution = "uniform"
	// Zipf chooses the n-th most popular key with a probability proportional to 1/n^zipfExponent.
	// The popular keys are scattered over the key space.
	Zipf Distribution = "zipf"
)

// Distributions returns the names of all distributions.
func Distributions() []string { return []string{string(Uniform), string(Zipf)} }

// zipfExponent approximates the customary 0.99. math/rand/v2 requires an exponent above 1.
const zipfExponent = 1.01

// request is one request of a connection. It is valid until its stream generates the next one.
type request struct {
	op     Op
	keys   [][]byte // one key, or several for Txn
	values [][]byte // one per key; used by writes only
	mark   mark
}

// workload holds the parameters from which all connections generate their requests.
type workload struct {
	seed         uint64
	prefix       string
	keys         uint64
	distribution Distribution
	valueSize    int
	txnOps       int
	mix          Mix

	weights int // sum of the weights in mix
	filler  []byte
	// stride and shift scatter the popular keys over the key space. The key with popularity rank r
	// has the number (r*stride + shift) mod keys, and no two ranks get the same key.
	stride, shift uint64
}

// fillerSpread is the number of different offsets at which a value can be cut from the filler, the
// data that pads values to their size. Varying the offset makes values differ as real ones do,
// which matters for servers that compress.
const fillerSpread = 1 << 18

const (
	// maxKeys keeps a rank times the stride within 64 bits.
	maxKeys = 1 << 31
	// maxConnections is the maximum number of connections in a run. Each written value stores its
	// connection's number in 16 bits (see mark), and the highest number is reserved for the writes
	// that fill the key space before the load starts.
	maxConnections = 1<<16 - 2
	fillConnection = 1<<16 - 1
	// minValueSize is the size of an encoded mark.
	minValueSize = 8
)

func (w *workload) prepare() {
	for _, weight := range w.mix {
		w.weights += weight
	}
	rng := rand.New(rand.NewPCG(w.seed, 0))
	raw := make([]byte, (fillerSpread+w.valueSize)*3/4+3)
	for i := range raw {
		raw[i] = byte(rng.Uint32())
	}
	w.filler = base64.RawURLEncoding.AppendEncode(nil, raw)
	w.shift = rng.Uint64N(w.keys)
	w.stride = rng.Uint64N(w.keys) + 1
	for gcd(w.stride, w.keys) != 1 {
		w.stride++
	}
}

// gcd returns the greatest common divisor of a and b.
func gcd(a, b uint64) uint64 {
	for b > 0 {
		a, b = b, a%b
	}
	return a
}

// keyOfRank returns the number of the key with the given popularity rank. Rank 0 is the most
// popular.
func (w *workload) keyOfRank(rank uint64) uint64 { return (rank*(w.stride%w.keys) + w.shift) % w.keys }

// appendKey appends the name of key number n. All names have the same length, so that none is a
// prefix of another.
func (w *workload) appendKey(b []byte, n uint64) []byte {
	b = append(b, w.prefix...)
	var digits [20]byte
	d := strconv.AppendUint(digits[:0], n, 10)
	for range 10 - len(d) {
		b = append(b, '0')
	}
	return append(b, d...)
}

// stream generates the requests of one connection.
type stream struct {
	w            *workload
	rng          *rand.Rand
	zipf         *rand.Zipf // nil for the uniform distribution
	count        uint32     // number of requests generated so far
	conn         uint16
	r            request
	numbers      []uint64 // key numbers of the current request
	keys, values [][]byte // buffers reused by all requests
}

func (w *workload) stream(connection int) *stream {
	rng := rand.New(rand.NewPCG(w.seed, uint64(connection)+1))
	s := &stream{w: w, rng: rng, conn: uint16(connection)}
	if w.distribution == Zipf && w.keys > 1 {
		s.zipf = rand.NewZipf(rng, zipfExponent, 1, w.keys-1)
	}
	return s
}

// next generates the next request.
func (s *stream) next() *request {
	r := &s.r
	left := s.rng.IntN(s.w.weights)
	for op := range ops {
		if left -= s.w.mix[op]; left < 0 {
			r.op = op
			break
		}
	}
	n := 1
	if r.op == Txn {
		n = s.w.txnOps
	}
	s.numbers = s.numbers[:0]
	for range n {
		rank := s.rank()
		for slices.Contains(s.numbers, s.w.keyOfRank(rank)) { // a transaction's keys must differ
			rank = (rank + 1) % s.w.keys
		}
		s.numbers = append(s.numbers, s.w.keyOfRank(rank))
	}
	return s.finish()
}

func (s *stream) rank() uint64 {
	if s.r.op == OwnLock || s.r.op == Acquire {
		return uint64(s.conn)
	}
	if s.zipf != nil {
		return s.zipf.Uint64()
	}
	return s.rng.Uint64N(s.w.keys)
}

// fillStream returns the stream for the requests that write every key once before the load starts.
func (w *workload) fillStream() *stream { return w.stream(fillConnection) }

// put returns a request that writes the keys with the numbers from first up to, but not including,
// end.
func (s *stream) put(first, end uint64) *request {
	s.r.op, s.count, s.numbers = Put, uint32(first), s.numbers[:0]
	if end > first+1 {
		s.r.op = Txn
	}
	for n := first; n < end; n++ {
		s.numbers = append(s.numbers, n)
	}
	return s.finish()
}

// finish fills in the key names, mark and values of a request whose Op and key numbers are set.
func (s *stream) finish() *request {
	r := &s.r
	for len(s.keys) < len(s.numbers) {
		s.keys, s.values = append(s.keys, nil), append(s.values, make([]byte, s.w.valueSize))
	}
	r.keys, r.values = s.keys[:len(s.numbers)], s.values[:len(s.numbers)]
	for i, n := range s.numbers {
		r.keys[i] = s.w.appendKey(r.keys[i][:0], n)
	}
	r.mark = mark{conn: s.conn, count: s.count}
	s.count++
	if !r.op.writes() {
		return r
	}
	for _, value := range r.values {
		from := s.rng.IntN(fillerSpread)
		copy(value, s.w.filler[from:from+len(value)])
		r.mark.put(value, s.w.seed)
	}
	return r
}

// mark identifies a write within a run. Every value starts with its mark, so every write changes
// its key, and a watcher can tell which write a value came from.
type mark struct {
	conn  uint16
	count uint32 // request number within the connection
}

// put encodes the mark into the first 8 bytes of value. The encoding depends on the seed, so runs
// with different seeds write different values.
func (m mark) put(value []byte, seed uint64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], (uint64(m.conn)<<32|uint64(m.count))^scramble(seed))
	base64.RawURLEncoding.Encode(value[:8], b[2:]) // a mark has 48 bits
}

var errNoMark = errors.New("value was not written by the benchmark")

// markOf decodes the mark of a value. For a value that this run did not write, it returns an
// arbitrary mark or an error.
func markOf(value []byte, seed uint64) (mark, error) {
	var b [8]byte
	if len(value) < 8 {
		return mark{}, errNoMark
	}
	if _, err := base64.RawURLEncoding.Decode(b[2:], value[:8]); err != nil {
		return mark{}, errNoMark
	}
	bits := binary.BigEndian.Uint64(b[:]) ^ scramble(seed)
	return mark{conn: uint16(bits >> 32), count: uint32(bits)}, nil
}

// scramble hashes a seed to 48 bits.
func scramble(seed uint64) uint64 { return seed * 0x9e3779b97f4a7c15 >> 16 }
