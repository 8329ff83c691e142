package homeclock

import (
	"encoding/binary"
	"errors"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// The file holds a CRC-32C of the next two fields, which are state.earliest and state.assumed in Unix
// milliseconds, or 0 for a zero time. Then come state.doubted and state.lead in milliseconds, and a CRC-32C of
// all that precedes it. Earlier versions read and overwrite only the first baseSize bytes. All are big-endian.
const (
	baseSize = 4 + 8 + 8
	fileSize = baseSize + 8 + 8 + 4
)

// spareSuffix is appended to the name of the file to name its second copy.
const spareSuffix = ".spare"

// Load restores the times that Save has stored at path. The node's time off is unknown, so the clock
// counts on from there. If the file is missing or corrupt, Load tries its spare copy.
func (c *Clock) Load(path string) {
	if !c.load(path) {
		c.load(path + spareSuffix)
	}
}

func (c *Clock) load(path string) bool {
	b, _ := os.ReadFile(path) // the checksum decides whether enough was read
	times, err := sumfile.Leading.OpenFirst(b, baseSize)
	if err != nil {
		return false
	}
	c.update(func(s *state, _ time.Time) {
		s.earliest, s.assumed = decodeTime(times), decodeTime(times[8:])
		if _, err := sumfile.Trailing.OpenFirst(b, fileSize); err == nil {
			s.doubted = time.Duration(binary.BigEndian.Uint64(b[baseSize:])) * time.Millisecond
			s.lead = time.Duration(binary.BigEndian.Uint64(b[baseSize+8:])) * time.Millisecond
		}
		s.record()
	})
	return true
}

// Save stores the time at path, so that a wrong clock at the next start cannot take the node back.
// It creates the file only if create is true. Unless sync is true, it only overwrites the file, so
// that frequent calls do not wear out a flash disk. A power loss may then leave an earlier time.
func (c *Clock) Save(path string, create, sync bool) error {
	s := c.update(func(s *state, host time.Time) {
		s.assume(s.latest(host))
		s.record()
	})
	if s.assumed.Add(Tolerance).Before(time.Unix(0, c.synced.Load())) {
		c.synced.Store(0) // the clock was corrected, so earlier expiries are still to come
	}
	b := sumfile.Leading.Seal(appendTime(appendTime(make([]byte, 0, fileSize), s.earliest), s.assumed))
	b = binary.BigEndian.AppendUint64(b, uint64(s.doubted.Milliseconds()))
	b = binary.BigEndian.AppendUint64(b, uint64(s.lead.Milliseconds()))
	b = sumfile.Trailing.Seal(b)
	options := sumfile.Options{Create: create, Sync: sync}
	return errors.Join(sumfile.Overwrite(path, b, options), sumfile.Overwrite(path+spareSuffix, b, options))
}

// record raises recorded to the assumed time, unless the home site has given its time to this process.
func (s *state) record() {
	// Without any time from the home site, nothing has kept the host's clock from being years ahead.
	if !s.compared && !s.earliest.IsZero() && s.assumed.After(s.recorded) {
		s.recorded = s.assumed
	}
}

// Expired notes that a token that expired at t has been rejected. It signals Urgent unless it has done
// so for that time or a later one. c may be nil.
func (c *Clock) Expired(t time.Time) {
	if c == nil {
		return
	}
	if t.UnixNano() > c.synced.Load() {
		c.synced.Store(t.UnixNano()) // a race only causes another sync
		select {
		case c.urgent <- struct{}{}:
		default:
		}
	}
}

// Urgent returns a channel that is signaled when the time should be saved with a sync.
func (c *Clock) Urgent() <-chan struct{} { return c.urgent }

func appendTime(b []byte, t time.Time) []byte {
	if t.IsZero() {
		return binary.BigEndian.AppendUint64(b, 0)
	}
	return binary.BigEndian.AppendUint64(b, uint64(t.UnixMilli()))
}

func decodeTime(b []byte) time.Time {
	if ms := int64(binary.BigEndian.Uint64(b)); ms != 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}
