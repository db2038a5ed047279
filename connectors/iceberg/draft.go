package iceberg

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/iceberg-go"
)

// draft is a snapshot in preparation. It is valid only on top of one version of the table.
//
// The library's transactions cannot take its place, because their manifests could not be corrected: see
// withEmptyBounds, schemaFor and withAvroNames.
type draft struct {
	table      *table
	id         int64
	added      []iceberg.DataFile
	removed    map[string]bool // by liveFile.id
	affected   map[string]bool // the manifests of the removed files
	removesAll bool
	compacts   bool     // the snapshot has the same rows as its parent
	written    []string // see update
	counts     map[string]int64
}

func newDraft(t *table, added []iceberg.DataFile) *draft {
	return &draft{table: t, id: 1 + rand.Int64N(math.MaxInt64), added: slices.Clone(added), removed: map[string]bool{}, affected: map[string]bool{}, counts: map[string]int64{}}
}

func (d *draft) remove(f *liveFile) {
	d.removed[f.id()], d.affected[f.manifest] = true, true
	d.removeDeletesOf(f)
}

// removeDeletesOf removes the delete files that apply to no other data file.
func (d *draft) removeDeletesOf(f *liveFile) {
	for _, deletes := range f.deletes {
		if deletes.target() != "" {
			d.remove(deletes)
		}
	}
}

// Small manifests are merged once there are enough of a kind, so that frequent commits do not slow down readers.
const (
	smallManifestBytes = 256 << 10
	maxManifestBytes   = 4 << 20
)

// manifestKind is what the files of a manifest have in common.
type manifestKind struct {
	spec    int32
	content iceberg.ManifestContent
}

func kindOf(f iceberg.DataFile) manifestKind {
	if f.ContentType() == iceberg.EntryContentData {
		return manifestKind{f.SpecID(), iceberg.ManifestContentData}
	}
	return manifestKind{f.SpecID(), iceberg.ManifestContentDeletes}
}

const manifestListPrefix = "snap-"

// finish writes the manifests, and returns the update that commits the snapshot.
func (d *draft) finish(ctx context.Context) (*update, error) {
	t := d.table
	manifests, err := d.writeManifests(ctx)
	if err != nil {
		return nil, err
	}
	s := &snapshot{
		ID: d.id, Parent: t.CurrentSnapshotID, SequenceNumber: t.LastSequenceNumber + 1, Time: t.now(),
		ManifestList: t.newLocation("metadata", fmt.Sprint(manifestListPrefix, d.id, "-1-"), ".avro"), Summary: d.summary(), SchemaID: &t.CurrentSchemaID,
	}
	var list bytes.Buffer
	var w *iceberg.ManifestListWriter
	if t.FormatVersion >= 3 {
		w, err = iceberg.NewManifestListWriterV3(&list, s.ID, s.SequenceNumber, t.NextRowID, s.Parent)
	} else {
		w, err = iceberg.NewManifestListWriterV2(&list, s.ID, s.SequenceNumber, s.Parent)
	}
	if err == nil {
		err = errors.Join(w.AddManifests(manifests), w.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("write the manifest list: %w", err)
	}
	if next := w.NextRowID(); next != nil {
		s.FirstRowID, s.AddedRows = &t.NextRowID, new(*next-t.NextRowID)
	}
	return &update{snapshot: s, written: append(d.written, s.ManifestList)}, t.store.Write(ctx, s.ManifestList, sectionOf(list.Bytes()))
}

// now returns the time for a change. It follows the previous change, even if that writer's clock was ahead.
func (t *table) now() int64 { return max(time.Now().UnixMilli(), t.LastUpdated+1) }

func (d *draft) writeManifests(ctx context.Context) ([]iceberg.ManifestFile, error) {
	old, err := d.table.manifests(ctx, d.table.current())
	if err != nil {
		return nil, err
	}
	small := map[manifestKind]int{}
	for _, m := range old {
		if m.Length() < smallManifestBytes {
			small[manifestKind{m.PartitionSpecID(), m.ManifestContent()}]++
		}
	}
	w := &manifestWriter{draft: d, open: map[manifestKind]*openManifest{}}
	for _, m := range slices.Backward(old) {
		merges := d.table.settings.mergesManifests && m.Length() < smallManifestBytes && small[manifestKind{m.PartitionSpecID(), m.ManifestContent()}] >= d.table.settings.mergeCount
		lacksCounts := m.AddedRows() < 0 || m.ExistingRows() < 0 // they were optional in format version 1
		if !merges && !lacksCounts && !d.removesAll && !d.affected[m.FilePath()] {
			w.done = append(w.done, m)
			continue
		}
		err := d.table.eachEntry(ctx, m, func(f *liveFile) error {
			if !d.removesAll && !d.removed[f.id()] {
				return w.write(ctx, f.entry, (*iceberg.ManifestWriter).Existing)
			}
			d.count("removed", f)
			return w.write(ctx, f.entry, (*iceberg.ManifestWriter).Delete)
		})
		if err != nil {
			return nil, err
		}
	}
	for _, f := range d.added {
		d.count("added", f)
		if err := w.write(ctx, iceberg.NewManifestEntry(iceberg.EntryStatusADDED, &d.id, nil, nil, f), (*iceberg.ManifestWriter).Add); err != nil {
			return nil, err
		}
	}
	for _, kind := range slices.Collect(maps.Keys(w.open)) {
		if err := w.close(ctx, kind); err != nil {
			return nil, err
		}
	}
	slices.Reverse(w.done)
	return w.done, nil
}

func (d *draft) count(change string, f iceberg.DataFile) {
	files, rows := "delete-files", "position-deletes"
	switch f.ContentType() {
	case iceberg.EntryContentData:
		files, rows = "data-files", "records"
	case iceberg.EntryContentEqDeletes:
		rows = "equality-deletes"
	}
	d.counts[change+"-"+files]++
	d.counts[change+"-"+rows] += f.Count()
	d.counts[change+"-files-size"] += f.FileSizeBytes()
}

func (d *draft) summary() iceberg.Properties {
	summary := iceberg.Properties{"engine-name": "runink"}
	switch {
	case d.compacts:
		summary["operation"] = "replace"
	case d.counts["removed-data-files"]+d.counts["added-delete-files"] == 0:
		summary["operation"] = "append"
	case d.counts["added-data-files"] == 0:
		summary["operation"] = "delete"
	default:
		summary["operation"] = "overwrite"
	}
	standardName := strings.NewReplacer("removed-data-files", "deleted-data-files", "removed-records", "deleted-records")
	for name, n := range d.counts {
		summary[standardName.Replace(name)] = strconv.FormatInt(n, 10)
	}
	for _, name := range []string{"data-files", "records", "files-size", "delete-files", "position-deletes", "equality-deletes"} {
		kept := int64(0)
		if parent := d.table.current(); parent != nil && !d.removesAll {
			kept = parent.Summary.GetInt64("total-"+name, -1) - d.counts["removed-"+name]
		}
		if kept >= 0 {
			summary["total-"+name] = strconv.FormatInt(kept+d.counts["added-"+name], 10)
		}
	}
	return summary
}

// manifestWriter divides entries into manifests, by kind and size.
type manifestWriter struct {
	*draft
	open map[manifestKind]*openManifest
	done []iceberg.ManifestFile
}

type openManifest struct {
	content bytes.Buffer
	writer  *iceberg.ManifestWriter
}

func (w *manifestWriter) write(ctx context.Context, e iceberg.ManifestEntry, as func(*iceberg.ManifestWriter, iceberg.ManifestEntry) error) error {
	kind := kindOf(e.DataFile())
	m := w.open[kind]
	if m == nil {
		spec := w.table.spec(int(kind.spec))
		s, err := w.table.schemaFor(spec)
		if err != nil {
			return err
		}
		m = &openManifest{}
		m.writer, err = iceberg.NewManifestWriter(w.table.FormatVersion, &m.content, withAvroNames(spec), s, w.id, iceberg.WithManifestWriterContent(kind.content))
		if err != nil {
			return fmt.Errorf("write a manifest: %w", err)
		}
		w.open[kind] = m
	}
	if err := as(m.writer, e); err != nil {
		return fmt.Errorf("write the manifest entry of %s: %w", e.DataFile().FilePath(), err)
	}
	if m.content.Len() < w.table.settings.manifestBytes {
		return nil
	}
	return w.close(ctx, kind)
}

func (w *manifestWriter) close(ctx context.Context, kind manifestKind) error {
	m, location := w.open[kind], w.table.newLocation("metadata", "", "-m0.avro")
	delete(w.open, kind)
	if err := m.writer.Close(); err != nil {
		return err
	}
	file, err := m.writer.ToManifestFile(location, int64(m.content.Len()))
	if err != nil {
		return err
	}
	w.done, w.written = append(w.done, withEmptyBounds(file)), append(w.written, location)
	return w.table.store.Write(ctx, location, sectionOf(m.content.Bytes()))
}

// withEmptyBounds repairs the partition bounds of a new manifest. The library would write the bound "" as null, and
// readers would then skip the manifest for every filter.
func withEmptyBounds(m iceberg.ManifestFile) iceberg.ManifestFile {
	partitions := m.Partitions()
	for _, p := range partitions {
		for _, bound := range []*[]byte{p.LowerBound, p.UpperBound} {
			if bound != nil && *bound == nil {
				*bound = []byte{}
			}
		}
	}
	return iceberg.NewManifestFile(m.Version(), m.FilePath(), m.Length(), m.PartitionSpecID(), m.SnapshotID()).
		Content(m.ManifestContent()).SequenceNum(m.SequenceNum(), m.MinSequenceNum()).Partitions(partitions).
		AddedFiles(m.AddedDataFiles()).ExistingFiles(m.ExistingDataFiles()).DeletedFiles(m.DeletedDataFiles()).
		AddedRows(m.AddedRows()).ExistingRows(m.ExistingRows()).DeletedRows(m.DeletedRows()).Build()
}

// schemaFor returns the newest schema that has all source columns of a spec. With any other schema, the library would
// replace the partition values by nulls.
func (t *table) schemaFor(spec *iceberg.PartitionSpec) (*iceberg.Schema, error) {
	for _, s := range slices.Backward(append(slices.Clone(t.Schemas), *t.schema(t.CurrentSchemaID))) {
		lacks := func(f iceberg.PartitionField) bool {
			_, found := selectScalar(s.Fields, f.SourceID())
			return !found
		}
		if !slices.ContainsFunc(activeFields(spec), lacks) {
			return s.library()
		}
	}
	return nil, corrupt("no schema has the columns of partition spec %d", spec.ID())
}

// withAvroNames escapes the characters that Avro forbids in names. Readers identify partition fields by ID.
func withAvroNames(spec *iceberg.PartitionSpec) iceberg.PartitionSpec {
	var fields []iceberg.PartitionField
	for _, f := range spec.Fields() {
		var name []byte
		for i, r := range f.Name {
			if r == '_' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || i > 0 && '0' <= r && r <= '9' {
				name = append(name, byte(r))
			} else {
				name = fmt.Appendf(name, "_x%X", r)
			}
		}
		f.Name = string(name)
		fields = append(fields, f)
	}
	return iceberg.NewPartitionSpecID(spec.ID(), fields...)
}
