package metastore

import (
	"cmp"
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
)

// A compaction changes which files hold the rows of the latest version. It creates no version, so it starts no run, and
// cannot overtake a writer. Earlier versions keep their own files until they expire.

// Adjacent small files are merged once there are compactionFiles of them, or they have compactionBytes.
const (
	smallFileBytes  = 4 << 20
	compactionFiles = 32
	compactionBytes = 32 << 20
)

// Compaction replaces adjacent files with one that has their rows, in order.
type Compaction struct {
	Name
	Old  []File `json:"old"`
	With File   `json:"with"`
}

// PlanCompaction returns the files of the latest version that are worth merging, if any. canApply is false while a run reads
// that version.
func (t *Table) PlanCompaction(r barn.Reader) (files []File, canApply bool, _ error) {
	if t.Layout != nil || t.Size.Files < compactionBytes/smallFileBytes { // One run writes a whole partition.
		return nil, false, nil
	}
	content, err := ContentOf(r, t.Name, t.Latest)
	if err != nil {
		return nil, false, err
	}
	isRead, err := t.isLatestRead(r)
	return filesToMerge(content.Files), !isRead, err
}

func (t *Table) isLatestRead(r barn.Reader) (bool, error) {
	readers, err := t.pinsInForce(r)
	return slices.ContainsFunc(readers, func(p pin) bool { return p.Newest == t.Latest }), err
}

// filesToMerge leaves out a first file that is larger than the others together. An earlier result is therefore written
// again only when that doubles its size, and a row is rewritten a logarithmic number of times.
func filesToMerge(files []File) []File {
	for first := range files {
		end, bytes := first, int64(0)
		for ; end < len(files) && files[end].Bytes < smallFileBytes && bytes < compactionBytes; end++ {
			bytes += files[end].Bytes
		}
		if (end-first >= compactionFiles || bytes >= compactionBytes) && 2*files[first].Bytes <= bytes {
			return files[first:end]
		}
	}
	return nil
}

// Apply reports whether the latest version has got the new file. It has not if a run is reading that version, or the old
// files have left it. The new file is then erased, because it may hold rows that have been forgotten.
func (c *Compaction) Apply(tx *barn.Tx, m barn.Meta) (isApplied bool, _ error) {
	t, files, err := c.mergedFiles(tx)
	if err != nil || files == nil {
		return false, cmp.Or(err, artifacts.Erase(tx, c.With.Digest))
	}
	v, err := t.version(tx, t.Latest)
	if err != nil {
		return false, err
	}
	replaced := v.Files
	v.Parent, v.Files, v.Schema = 0, files, &t.Schema
	t.Size, t.Compacted = Size{}.with(files), m.Index
	artifacts.Ref(tx, c.With.Digest, t.owner())
	if err := cmp.Or(versions.Put(tx, t.versionKey(v.Number), v), tables.Put(tx, t.key(), t)); err != nil {
		return false, err
	}
	return true, t.removeVersionsBefore(tx, t.Oldest, replaced...)
}

// mergedFiles returns the files that the latest version gets, or nil.
func (c *Compaction) mergedFiles(r barn.Reader) (Table, []File, error) {
	t, exists, err := Find(r, c.Name)
	if err != nil || !exists {
		return t, nil, err
	}
	_, isStored, err := artifacts.Lookup(r, c.With.Digest)
	if err != nil || !isStored {
		return t, nil, err
	}
	if isRead, err := t.isLatestRead(r); err != nil || isRead {
		return t, nil, err
	}
	content, err := ContentOf(r, t.Name, t.Latest)
	for first := range len(content.Files) - len(c.Old) + 1 {
		if end := first + len(c.Old); slices.Equal(content.Files[first:end], c.Old) {
			return t, slices.Replace(content.Files, first, end, c.With), err
		}
	}
	return t, nil, err
}
