package journal

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// VerifyResult is the result of verifying a whole journal.
type VerifyResult struct {
	Faults []string
	// Sealed is true if the reader had no key for some files, so that only their checksums and
	// block headers were verified.
	Sealed bool
	// EndUnknown is the result of Reader.EndUnknown.
	EndUnknown bool
	// Drop lists the files that Repair would quarantine: corrupt files, files of other clusters,
	// and files that can no longer be reached from a base.
	Drop []File
	// Damaged lists the names of the corrupt files.
	Damaged []string
	// Quarantined is the number of files that earlier repairs have quarantined.
	Quarantined int
	// Left is the catalog of the journal without the corrupt files.
	Left *Catalog
}

// Verify reads and checks every file that a restore might need. Problems with the files are
// reported in the result. An error means that the verification could not be completed.
func (r *Reader) Verify(ctx context.Context) (VerifyResult, error) {
	r.Catalog, r.Skipped = r.listed, nil
	v := VerifyResult{Faults: slices.Clone(r.Faults), EndUnknown: r.EndUnknown(), Left: r.Catalog, Drop: slices.Clone(r.foreign)}
	for _, o := range r.others {
		if strings.HasPrefix(o.Name, quarantinePrefix) {
			v.Quarantined++
		}
	}
	if listed, ok := r.other(manifestName); ok && errors.Is(r.manifestErr, errBadManifest) {
		v.Faults, v.Drop = append(v.Faults, r.manifestErr.Error()), append(v.Drop, File{Object: listed, Kind: "manifest"})
	} else if r.manifestErr != nil {
		return v, r.manifestErr
	}
	if missing := r.describeMissingEnd(); missing != "" && len(r.orphaned) == 0 {
		v.Faults = append(v.Faults, missing)
	}
	for done, misreads := map[string]bool{}, 0; ; {
		var err error
		for i := 0; i < len(v.Left.Spans) && err == nil; i++ {
			err = r.verifySpan(ctx, &v.Left.Spans[i], done, &v.Sealed)
		}
		var bad *fileError
		if err == nil {
			v.Drop = append(v.Drop, v.Left.orphaned...)
			return v, nil
		} else if errors.Is(err, errMisread) && misreads < readAttempts {
			misreads++
			continue
		} else if !errors.Is(err, command.ErrJournal) || !errors.As(err, &bad) {
			return v, err
		}
		if !v.Left.has(bad.file.Name) { // the file was created after the listing
			return v, err
		}
		// Start over without that file. The spans change, and a redundant segment may replace the
		// file.
		v.Faults, v.Drop, v.Left = append(v.Faults, faultOf(err)), append(v.Drop, bad.file), v.Left.without(bad.file.Name)
		v.Damaged = append(v.Damaged, bad.file.Name)
	}
}

// verifySpan verifies each base of a span and the segments that follow it. The map done records
// completed checks, so that a repeated call can skip them. verifySpan sets *sealed if it lacks the
// key for a file.
func (r *Reader) verifySpan(ctx context.Context, s *Span, done map[string]bool, sealed *bool) error {
	opened := func(err error) error {
		if errors.Is(err, ErrNoKey) {
			*sealed = true
			return nil
		}
		return err
	}
	for i, base := range s.Bases {
		if !done[base.Name] {
			if _, err := base.replayBase(ctx, r.store, r.ids, func(*command.Change) error { return nil }); opened(err) != nil {
				return &fileError{base, err}
			}
			done[base.Name] = true
		}
		end := s.Last
		if i+1 < len(s.Bases) {
			end = s.Bases[i+1].To
		}
		if done[base.Name+end.Lineage] {
			continue
		}
		at, err := r.eachBlock(ctx, s, base.To, end.Revision, func(f *File, b *block, at command.PointInTime) (command.PointInTime, error) {
			at, err := b.replay(f, r.ids, at, end.Revision, visitor{})
			if err != nil {
				at = b.to
			}
			return at, opened(err)
		})
		if err != nil {
			return err
		}
		if i+1 < len(s.Bases) && at.Revision == end.Revision && at.Lineage != end.Lineage {
			return &fileError{s.Bases[i+1], s.Bases[i+1].corruptError("it does not match the preceding files at revision %d", end.Revision)}
		}
		done[base.Name+end.Lineage] = true
	}
	return nil
}

// VerifyNewest verifies the files that a restore of the newest point in time needs. For files that
// the reader cannot decrypt, it verifies only checksums and block headers.
func (r *Reader) VerifyNewest(ctx context.Context) error {
	if r.newest() == nil {
		return nil
	}
	s := *r.newest()
	s.Bases = s.Bases[len(s.Bases)-1:]
	return r.verifySpan(ctx, &s, map[string]bool{}, new(bool))
}
