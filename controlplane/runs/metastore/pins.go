package metastore

import (
	"cmp"
	"errors"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// pin is in force while its run is unfinished. The next reader of the table deletes it afterwards, so the many ways in which a run
// can end need not know about it.
type pin struct {
	Run string `json:"run"`
	// Version and Newest are the first and the last version that the run reads.
	Version int `json:"version"`
	Newest  int `json:"newest"`
}

const pins barn.Table[pin] = "/tablepin/"

func (p pin) isInForce(r barn.Reader) bool {
	_, isLive := r.Get(model.LivePrefix + p.Run)
	return isLive
}

func (n Name) pinsInForce(r barn.Reader) ([]pin, error) {
	all, err := pins.List(r, n.key()+"/")
	return slices.DeleteFunc(all, func(p pin) bool { return !p.isInForce(r) }), err
}

// CheckUnread returns a Conflict error if an unfinished run reads the table.
func CheckUnread(r barn.Reader, op string, n Name) error {
	readers, err := n.pinsInForce(r)
	if err != nil || len(readers) == 0 {
		return err
	}
	return errs.E(errs.Conflict, op, "run %s is reading table %s", readers[0].Run, n.Table).WithHint("wait for the run to finish, or stop it")
}

// Resolve returns the sources of a run with the versions that they would read now, and the size of those tables.
//
// Errors: NotFound; Invalid if a source names a version that does not exist, or was compiled with other columns.
func Resolve(r barn.Reader, run *model.Spec) (reads []model.TableRead, bytes int64, _ error) {
	for _, read := range run.TableReads {
		t, err := Read(r, NameIn(run.Herd, read.Table))
		if read.MayBeAbsent && errors.Is(err, errs.NotFound) {
			reads = append(reads, read)
			continue
		}
		if err := cmp.Or(err, t.Definition.CheckStored("", t.Table)); err != nil {
			return nil, 0, errs.Wrap("source "+read.Block, err)
		}
		read.Version = cmp.Or(read.Version, t.Latest)
		schema, err := t.SchemaOf(r, read.Version)
		if err := cmp.Or(err, schema.CheckReader(t.Table, read.Columns)); err != nil {
			return nil, 0, errs.Wrap("source "+read.Block, err)
		}
		if err := t.checkFileCount(r, read); err != nil {
			return nil, 0, errs.Wrap("source "+read.Block, err)
		}
		read.Columns = nil
		reads, bytes = append(reads, read), bytes+t.Size.Bytes
	}
	return reads, bytes, nil
}

func (t *Table) checkFileCount(r barn.Reader, read model.TableRead) error {
	count, isLimited := t.Size.Files, t.Layout != nil && read.Range != nil && read.Range.Column == t.Layout.Column
	if t.Layout == nil || count <= MaxPartitionFiles || isLimited && !read.Range.IsConstant() {
		return nil
	}
	if isLimited {
		within, intervalErr := IntervalOf(read, nil)
		files, err := t.Files(r, read.Version, within)
		if count = len(files); intervalErr != nil || err != nil || count <= MaxPartitionFiles {
			return cmp.Or(intervalErr, err)
		}
	}
	return errs.E(errs.Invalid, "", "table %s has %d files, but a run can read at most %d", t.Table, count, MaxPartitionFiles).
		WithHint("limit %s by constants, or to the partition of a pipeline with @partitioned", t.Layout.Column)
}

// Pin sets the versions in run.TableReads, and keeps them until the run has finished. The caller must store run.
//
// Errors: as for Resolve. Nothing has been written then.
func Pin(tx *barn.Tx, run *model.Spec) error {
	reads, _, err := Resolve(tx, run)
	if err != nil {
		return err
	}
	run.TableReads = reads
	for _, read := range reads {
		if read.IsAbsent() {
			continue
		}
		prefix, own := NameIn(run.Herd, read.Table).key()+"/", pin{run.ID, read.Version, read.Version}
		all, err := pins.List(tx, prefix)
		if err != nil {
			return err
		}
		for _, p := range all {
			if p.Run == run.ID {
				own.Version, own.Newest = min(own.Version, p.Version), max(own.Newest, p.Newest)
			} else if !p.isInForce(tx) {
				pins.Delete(tx, prefix+p.Run)
			}
		}
		if err := pins.Put(tx, prefix+run.ID, own); err != nil {
			return err
		}
	}
	return nil
}
