package fault

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// The faults in this file corrupt one page of a state file as a failing disk would: by flipping a
// bit, losing a write, or writing to the wrong place. The member keeps running and must detect the
// corruption by itself.

// pageSize is the page size of the state file.
const pageSize = 4096

// pageFault returns a fault that calls act to corrupt a page in the state file of a random member.
func pageFault(name, what string, act func(ctx context.Context, s *Scene, dir string) (string, error)) Fault {
	f := diskFault(name, what, time.Second, 4*time.Second, nil)
	f.Group = "pages"
	f.Act = func(ctx context.Context, s *Scene) error {
		names, err := oneOf(notEdge)(ctx, s)
		if err != nil {
			return err
		}
		did, err := act(ctx, s, s.Target.(Disks).DataDir(names[0]))
		if errors.Is(err, ErrNothingThere) {
			return fmt.Errorf("%w: %w", ErrMissed, err)
		}
		if err == nil {
			s.Logf("disk of %s: %s", names[0], did)
		}
		return err
	}
	return f
}

func changePage(_ context.Context, s *Scene, dir string) (string, error) {
	return Flip(dir, State, s.Rand)
}

// loseWrite waits until the member has changed a page, and then restores the page's old contents.
func loseWrite(ctx context.Context, s *Scene, dir string) (string, error) {
	path, before, err := State.read(dir)
	if err != nil {
		return "", err
	}
	for {
		now, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		at, ok := pick(s.Rand, now, func(page []byte, i int) bool {
			return len(before) >= (i+1)*pageSize && !bytes.Equal(page, before[i*pageSize:(i+1)*pageSize])
		})
		if ok {
			return fmt.Sprintf("page %d as it was before", at), writePage(path, at, before[at*pageSize:(at+1)*pageSize])
		}
		if !s.Sleep(ctx, 200*time.Millisecond) {
			return "", fmt.Errorf("%w: nothing was written", ErrMissed)
		}
	}
}

func misplacePage(_ context.Context, s *Scene, dir string) (string, error) {
	path, b, err := State.read(dir)
	if err != nil {
		return "", err
	}
	from, _ := pick(s.Rand, b, func([]byte, int) bool { return true })
	to, ok := pick(s.Rand, b, func(_ []byte, i int) bool { return i != from })
	if !ok {
		return "", ErrMissed
	}
	return fmt.Sprintf("page %d in the place of %d", from, to), writePage(path, to, b[from*pageSize:(from+1)*pageSize])
}

// pick returns a random nonempty page of b for which fits returns true.
func pick(r *rand.Rand, b []byte, fits func(page []byte, i int) bool) (at int, ok bool) {
	var found []int
	for i := range len(b) / pageSize {
		if page := b[i*pageSize : (i+1)*pageSize]; written(page) > 0 && fits(page, i) {
			found = append(found, i)
		}
	}
	if len(found) == 0 {
		return 0, false
	}
	return found[r.IntN(len(found))], true
}

func writePage(path string, at int, page []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(page, int64(at)*pageSize)
	return err
}

var pageFaults = []Fault{
	pageFault("page-changed", "one bit flips in a member's state file", changePage),
	pageFault("page-lost-write", "a write of one page of a member's state file is lost", loseWrite),
	pageFault("page-misplaced", "one page of a member's state file overwrites another", misplacePage),
}
