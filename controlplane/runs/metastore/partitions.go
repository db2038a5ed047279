package metastore

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// The files of a partitioned table belong to its partitions, and not to its versions. A commit therefore reads and writes
// one partition, however many the table has, and a replaced file can expire although other partitions are older.

const partitions barn.Table[Partition] = "/tablepartition/"

func (n Name) partitionKey(name string) string { return n.key() + "/" + name }

// Partition holds the rows of one interval.
type Partition struct {
	Name string `json:"name"`
	// From and To limit the values of the table's time column, which may be local times.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Commit is the log index of the last change.
	Commit uint64 `json:"commit"`
	// Submitted is the log index at which the last run that wrote the partition was submitted.
	Submitted uint64 `json:"submitted,omitempty"`
	// Contents has an entry for each change that an unexpired version can see, oldest first.
	Contents []PartitionContent `json:"contents,omitempty"`
}

// PartitionContent is what a partition holds from a version on. No file is without rows, so no other partition has the
// same file.
type PartitionContent struct {
	Version int    `json:"version"`
	Files   []File `json:"files,omitempty"`
	Run     string `json:"run,omitempty"` // has written the files
	// IsAbsent is set by the restore of a version that did not have the partition.
	IsAbsent bool `json:"absent,omitempty"`
}

// Exists reports whether the latest version has the partition, with or without rows.
func (p *Partition) Exists() bool {
	return len(p.Contents) > 0 && !p.Contents[len(p.Contents)-1].IsAbsent
}

// indexAt returns the index of the content that a version sees, or -1.
func (p *Partition) indexAt(version int) int {
	at, isExact := slices.BinarySearchFunc(p.Contents, version, func(c PartitionContent, v int) int { return c.Version - v })
	if isExact {
		return at
	}
	return at - 1
}

func (p *Partition) contentAt(version int) PartitionContent {
	if i := p.indexAt(version); i >= 0 {
		return p.Contents[i]
	}
	return PartitionContent{IsAbsent: true}
}

// FilesAt returns the files that a version of the table has in the partition.
func (p *Partition) FilesAt(version int) []File { return p.contentAt(version).Files }

// FindPartition returns a partition, if it has ever been written.
func FindPartition(r barn.Reader, n Name, name string) (Partition, bool, error) {
	return partitions.Get(r, n.partitionKey(name))
}

// Partitions returns the partitions of a table in the order of time.
func Partitions(r barn.Reader, n Name) ([]Partition, error) { return partitions.List(r, n.key()+"/") }

// FirstMissing returns the first partition of the table that overlaps that of a run and does not exist, or "".
func (t *Table) FirstMissing(r barn.Reader, params map[string]string) (string, error) {
	calendar, calendarErr := t.Layout.Calendar()
	from, to, err := plan.PartitionBounds(params)
	if err := cmp.Or(err, calendarErr); err != nil {
		return "", errs.Wrap("read table "+t.Table, err)
	}
	for period := range calendar.Overlapping(from, to) {
		if p, _, err := FindPartition(r, t.Name, period.Name); err != nil || !p.Exists() {
			return period.Name, err
		}
	}
	return "", nil
}

// Change is the latest commit to a partition.
type Change struct {
	Partition string
	Commit    uint64
}

// ChangesSince returns the partitions that have changed after a log index. Its cost follows their number, unless a
// restore or an expired version is among the changes.
func (t *Table) ChangesSince(r barn.Reader, index uint64) (changes []Change, _ error) {
	for number := t.Latest; number >= t.Oldest; number-- {
		v, err := t.version(r, number)
		if err != nil || v.Commit <= index {
			return changes, err
		}
		if v.Partition == "" {
			break
		}
		changes = append(changes, Change{v.Partition, v.Commit})
	}
	all, err := Partitions(r, t.Name)
	changes = nil
	for _, p := range all {
		if p.Commit > index {
			changes = append(changes, Change{p.Name, p.Commit})
		}
	}
	return changes, err
}

// overwrite stores v as the next version, in which the files of v replace those of a partition.
func (t *Table) overwrite(tx *barn.Tx, m barn.Meta, v Version, target Partition, readVersion int) error {
	p, exists, err := FindPartition(tx, t.Name, target.Name)
	if err != nil {
		return err
	}
	if !exists {
		p = target
	}
	if i := p.indexAt(t.Latest); readVersion != 0 && i >= 0 && p.Contents[i].Version > readVersion {
		return table.Overtaken(t.Table, readVersion, t.Latest)
	}
	spec, _ := tx.Get(model.SpecPrefix + v.Run)
	if spec.Created < p.Submitted { // Its code and its inputs may be older.
		return errs.E(errs.Invalid, "write table "+t.Table, "a run that was submitted later has already written partition %s", p.Name).
			WithHint("to replace its rows, run the partition again")
	}
	p.Submitted = spec.Created
	if err := t.setPartition(tx, m, &p, PartitionContent{Files: t.withoutEmpty(tx, v.Files), Run: v.Run}); err != nil {
		return err
	}
	v.Operation, v.Partition, v.Files, v.Schema, v.Size = OpOverwrite, p.Name, nil, nil, new(t.Size)
	return t.advance(tx, m, v)
}

// withoutEmpty returns the files that have rows. It keeps one of the others as Table.Empty.
func (t *Table) withoutEmpty(tx *barn.Tx, files []File) []File {
	return slicesx.Without(files, func(f File) bool {
		if f.Rows == 0 && t.Empty == nil {
			t.Empty = &f
			artifacts.Ref(tx, f.Digest, t.owner())
		}
		return f.Rows == 0
	})
}

// setPartition gives a partition its content in the next version.
func (t *Table) setPartition(tx *barn.Tx, m barn.Meta, p *Partition, c PartitionContent) error {
	t.Size, c.Version = t.Size.without(p.FilesAt(t.Latest)).with(c.Files), t.Latest+1
	p.Commit, p.Contents = m.Index, append(p.Contents, c)
	for _, f := range c.Files {
		artifacts.Ref(tx, f.Digest, t.owner())
	}
	return partitions.Put(tx, t.partitionKey(p.Name), *p)
}

func (t *Table) restorePartitions(tx *barn.Tx, m barn.Meta, number int) error {
	all, err := Partitions(tx, t.Name)
	if err != nil {
		return err
	}
	for i := range all {
		if p := &all[i]; p.indexAt(number) != p.indexAt(t.Latest) {
			if err := t.setPartition(tx, m, p, p.contentAt(number)); err != nil {
				return err
			}
		}
	}
	return t.advance(tx, m, Version{Operation: OpRestore, By: m.Principal, Restored: number, Size: new(t.Size)})
}

// Interval limits the values of a column to [From, To).
type Interval struct {
	Column   string
	From, To time.Time
}

// IntervalOf returns the interval to which a source is limited, or nil.
func IntervalOf(read model.TableRead, params map[string]string) (*Interval, error) {
	if read.Range == nil {
		return nil, nil
	}
	from, to, err := read.Range.Bounds(params)
	return &Interval{read.Range.Column, from, to}, err
}

// partitionFiles returns the files of a version that may have rows in an interval, which may be nil. A reader gets at
// least one file, because it needs the columns.
func (t *Table) partitionFiles(r barn.Reader, number int, within *Interval) (files []File, err error) {
	add := func(p Partition) bool {
		files = append(files, p.FilesAt(number)...)
		return true
	}
	if err := t.eachPartition(r, within, add); err != nil || len(files) > 0 {
		return files, err
	}
	if t.Empty != nil {
		return []File{*t.Empty}, nil
	}
	err = partitions.Each(r, t.key()+"/", func(p Partition) bool { return add(p) && len(files) == 0 })
	return files[:min(len(files), 1)], err
}

// maxZoneOffset covers the difference between a local time and the instant at which the clocks show it.
const maxZoneOffset = 16 * time.Hour

// maxLookupSpan covers the interval of any partitioned run. A query's can be open on one side.
const maxLookupSpan = 62 * 24 * time.Hour

// eachPartition visits the partitions that may have rows in an interval, which may be nil. It looks up those of a short interval,
// so that the cost does not depend on the number of the others.
func (t *Table) eachPartition(r barn.Reader, within *Interval, visit func(Partition) bool) error {
	if within == nil || within.Column != t.Layout.Column {
		return partitions.Each(r, t.key()+"/", visit)
	}
	visitOverlapping := func(p Partition) bool { return !p.From.Before(within.To) || !within.From.Before(p.To) || visit(p) }
	if within.To.Sub(within.From) > maxLookupSpan {
		return partitions.Each(r, t.key()+"/", visitOverlapping)
	}
	calendar, err := t.Layout.Calendar()
	if err != nil {
		return errs.WrapAs(errs.Corrupt, "read table "+t.Table, err)
	}
	for period := calendar.At(within.From.Add(-maxZoneOffset)); period.Start.Before(within.To.Add(maxZoneOffset)); period = calendar.Next(period) {
		p, _, err := FindPartition(r, t.Name, period.Name)
		if err != nil || !visitOverlapping(p) {
			return err
		}
	}
	return nil
}

// expirePartitions releases the contents that no version from oldest on can see.
func (t *Table) expirePartitions(tx *barn.Tx, oldest int) error {
	replaced, err := t.partitionsWrittenUpTo(tx, oldest)
	if err != nil {
		return err
	}
	for _, p := range replaced {
		first := max(p.indexAt(oldest), 0)
		t.release(tx, p.Contents[:first], p.Contents[first:])
		p.Contents = p.Contents[first:]
		if err := partitions.Put(tx, t.partitionKey(p.Name), p); err != nil {
			return err
		}
	}
	return nil
}

// partitionsWrittenUpTo returns the partitions that the versions after t.Oldest have changed, up to a number.
func (t *Table) partitionsWrittenUpTo(r barn.Reader, last int) (written []Partition, _ error) {
	for number := t.Oldest + 1; number <= last; number++ {
		v, err := t.version(r, number)
		if err != nil {
			return nil, err
		}
		if v.Partition == "" {
			return Partitions(r, t.Name)
		}
		p, _, err := FindPartition(r, t.Name, v.Partition)
		if err != nil {
			return nil, err
		}
		written = append(written, p)
	}
	return written, nil
}

func (t *Table) release(tx *barn.Tx, removed, kept []PartitionContent) {
	for _, c := range removed {
		for _, f := range c.Files {
			if !slices.ContainsFunc(kept, func(k PartitionContent) bool { return slices.Contains(k.Files, f) }) {
				artifacts.Unref(tx, f.Digest, t.owner())
			}
		}
	}
}

func (t *Table) dropPartitions(tx *barn.Tx) error {
	all, err := Partitions(tx, t.Name)
	for _, p := range all {
		t.release(tx, p.Contents, nil)
	}
	if t.Empty != nil {
		artifacts.Unref(tx, t.Empty.Digest, t.owner())
	}
	partitions.DeleteAll(tx, t.key()+"/")
	return err
}

// replacePartitionFile is ReplaceFile for a partitioned table.
func (t *Table) replacePartitionFile(tx *barn.Tx, name, old string, with File) error {
	p, _, err := FindPartition(tx, t.Name, name)
	if err != nil {
		return err
	}
	before := p
	before.Contents = slices.Clone(p.Contents)
	for i, c := range p.Contents {
		if files, isReplaced := replaceAll(c.Files, old, with); isReplaced {
			p.Contents[i].Files = t.withoutEmpty(tx, files)
			artifacts.Unref(tx, old, t.owner())
			if with.Rows > 0 {
				artifacts.Ref(tx, with.Digest, t.owner())
			}
		}
	}
	all, err := versions.List(tx, t.key()+"/")
	if err != nil || p.Name == "" {
		return err
	}
	for _, v := range all {
		v.Size = new(v.Size.without(before.FilesAt(v.Number)).with(p.FilesAt(v.Number)))
		if err := versions.Put(tx, t.versionKey(v.Number), v); err != nil {
			return err
		}
		t.Size = *v.Size
	}
	return cmp.Or(partitions.Put(tx, t.partitionKey(name), p), tables.Put(tx, t.key(), *t))
}
