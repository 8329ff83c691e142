package filescmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}

// replacedFile is an existing file that kv pull or kv render is about to replace or delete.
type replacedFile struct {
	origin.Record
	path string
	// was and becomes follow the prefixes of the old and the new origin in the file's key. A document has neither.
	was, becomes string
	deleted      bool
}

// replacedDocument describes the earlier output of kv render at path.
func replacedDocument(path string) replacedFile {
	return replacedFile{Record: origin.At(path), path: path}
}

// replacedIn describes the named file of dir.
func replacedIn(dir, name string, deleted bool) replacedFile {
	f := replacedFile{path: filepath.Join(dir, name), becomes: name, deleted: deleted}
	// The nearest pulled directory owns the file. Above dir, that holds only for a file that it has written.
	note := origin.KeyNoteAt(f.path)
	for at, _ := filepath.Abs(f.path); f.Revision == 0 && at != filepath.Dir(at) && len(f.was) < max(len(name), len(note.Name)); at = filepath.Dir(at) {
		f.Record, f.was = origin.At(filepath.Dir(at)), filepath.Join(filepath.Base(at), f.was)
	}
	if note.Name == f.was || note.Name == name {
		f.Cluster, f.Prefix, f.was = note.Cluster, note.Prefix, note.Name
	}
	return f
}

// hazard explains why the keys of next should not take the file's place, or returns "". The result otherOwner is set
// if the file belongs to another token root, or to another site whose files would be pruned.
func (f replacedFile) hazard(next origin.Record, prunes bool) (hazard string, otherOwner bool) {
	from, to := f.Prefix+f.was, next.Prefix+f.becomes
	otherRoot := f.Root != "" && next.Root != "" && f.Root != next.Root
	switch rerooted := otherRoot && strings.TrimLeft(f.Root+from, "/") != strings.TrimLeft(next.Root+to, "/"); {
	case f.Cluster == "" && f.Revision == 0:
	case f.Site != "" && next.Site != "" && f.Site != next.Site:
		return fmt.Sprintf("was pulled at site %s, but this is site %s", f.Site, next.Site), prunes || rerooted
	case rerooted:
		return fmt.Sprintf("comes from a token with the root prefix %q, but this command works under %q", f.Root, next.Root), prunes || from == to
	case f.Cluster != "" && next.Cluster != "" && command.ShortID(f.Cluster) != command.ShortID(next.Cluster):
		return fmt.Sprintf("was pulled from cluster %s, but this is cluster %s", f.Cluster, next.Cluster), false
	}
	return "", false
}

// pruneError ends a watch at its start, because its deletions were not confirmed.
type pruneError struct{ error }

func (e pruneError) Unwrap() error { return e.error }

// reviewFirstWrite confirms the effects on the files that the command finds at its start.
func (f *fileSync) reviewFirstWrite() error {
	if i := slices.IndexFunc(f.layers, (*layer).isCopying); i >= 0 {
		cause := fmt.Sprintf("a mirror has not copied all keys under %q", f.layers[i].prefix)
		if err := needFlag(f.cmd, "partial", cause, "wait until it is in sync, read from the mirror's source"); err != nil {
			return err
		}
	}
	plan := f.replacementEffects()
	onlyPrunes := len(plan.Effects) == 0
	var action string
	if f.target.pruning != nil {
		action = f.target.pruning(&plan)
	}
	_, err := review.Confirm(f.cmd, plan, action)
	if err != nil && onlyPrunes {
		return pruneError{err}
	}
	if refusal, ok := errors.AsType[*cliutil.Refusal](err); ok && f.watch { // A watch logs and reports only the error's text.
		for _, e := range slices.Backward(refusal.Effects) {
			err = fmt.Errorf("%v; %w", e, err)
		}
	}
	return err
}

// replacementEffects finds the links and the files of another origin that the write destroys. A watch may start unattended,
// so it only warns, unless the files have another owner. It then stops pruning, if that would delete files of another origin.
func (f *fileSync) replacementEffects() (plan command.Plan) {
	if cliutil.AllSet(f.cmd, "force") {
		return plan
	}
	var lesser command.Plan
	for _, file := range f.target.replaced() {
		next := f.source(origin.Record{})
		watchDeletes := f.watch && file.deleted
		switch hazard, otherOwner := file.hazard(next, f.target.complete); {
		case otherOwner:
			plan.Note(command.EffectMismatch, "the existing output "+hazard, file.path)
		case hazard != "" && watchDeletes && !review.Allowed(f.cmd).Has(command.EffectMismatch):
			f.target.stopPruning()
			lesser.Note(command.EffectMismatch, "--prune is ignored, because the existing output "+hazard, file.path)
		case f.mirrorOmits(file, next.Cluster):
			plan.Note(command.EffectOverwrite, "files lose values that the source, a mirror, may never have received", file.path)
		case hazard != "":
			lesser.Note(command.EffectMismatch, "the existing output "+hazard, file.path)
		case file.becomes != "" && !file.deleted && isLink(file.path): // kv render follows a link.
			lesser.Note(command.EffectOverwrite, "symbolic links are replaced with files", file.path)
		}
	}
	for _, e := range lesser.Effects {
		if !f.watch {
			plan.Add(e)
		} else if !review.Allowed(f.cmd).Has(e.Kind) {
			cliutil.Warner(f.cmd)(e.String())
		}
	}
	return plan
}

// mirrorOmits reports whether a file that the given cluster has not supplied loses values because of a mirror's gaps.
func (f *fileSync) mirrorOmits(file replacedFile, cluster string) bool {
	return slices.ContainsFunc(f.layers, func(l *layer) bool {
		switch {
		case l.gaps == nil:
			return false
		case file.deleted:
			return l.gaps.Contains(file.becomes) && origin.KeyNoteAt(file.path).Cluster != cluster
		}
		completeFromElsewhere := file.Cluster != cluster && !file.Partial
		return file.becomes == "" && len(origin.RegularContents(file.path)) > 0 && completeFromElsewhere && !cliutil.AllSet(f.cmd, "partial")
	})
}
