package iceberg

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
)

// liveFile is a data or delete file of a snapshot.
type liveFile struct {
	iceberg.DataFile
	entry    iceberg.ManifestEntry
	manifest string
	deletes  []*liveFile // the delete files that apply to a data file
}

// id is unique within a snapshot. Several deletion vectors can share a path.
func (f *liveFile) id() string {
	if offset := f.ContentOffset(); offset != nil {
		return fmt.Sprint(f.FilePath(), "#", *offset)
	}
	return f.FilePath()
}

func hasFormat(f iceberg.DataFile, format iceberg.FileFormat) bool {
	return strings.EqualFold(string(f.FileFormat()), string(format))
}

func (t *table) openAvro(ctx context.Context, path string) (io.Reader, error) {
	r, err := t.store.open(ctx, t.locate(path))
	if err != nil {
		return nil, err
	}
	return bufio.NewReaderSize(r, int(min(r.Size(), 4<<20))), nil
}

// manifests returns those manifests of a snapshot that have live files. s may be nil.
func (t *table) manifests(ctx context.Context, s *snapshot) ([]iceberg.ManifestFile, error) {
	all, err := t.allManifests(ctx, s)
	return slices.DeleteFunc(all, func(m iceberg.ManifestFile) bool {
		return !m.HasAddedFiles() && !m.HasExistingFiles() && m.DeletedDataFiles() > 0 // some writers leave all counts at 0
	}), err
}

func (t *table) allManifests(ctx context.Context, s *snapshot) (list []iceberg.ManifestFile, err error) {
	switch {
	case s == nil:
		return nil, nil
	case s.KeyID != "":
		return nil, unsupported("table encryption")
	case s.ManifestList == "" && (s.Manifests == nil || len(t.Specs) > 1):
		return nil, unsupported("a snapshot without a manifest list")
	case s.ManifestList == "":
		for _, path := range s.Manifests {
			list = append(list, iceberg.NewManifestFile(1, path, 0, int32(t.DefaultSpecID), s.ID).AddedFiles(-1).AddedRows(-1).Build())
		}
		return list, nil
	}
	r, err := t.openAvro(ctx, s.ManifestList)
	if err == nil {
		list, err = iceberg.ReadManifestList(r)
	}
	if err != nil {
		return nil, fmt.Errorf("read the manifest list of snapshot %d: %w", s.ID, err)
	}
	return list, nil
}

// eachEntry visits the live files of a manifest.
func (t *table) eachEntry(ctx context.Context, m iceberg.ManifestFile, visit func(*liveFile) error) (err error) {
	switch {
	case len(m.KeyMetadata()) > 0:
		return unsupported("table encryption")
	case t.spec(int(m.PartitionSpecID())) == nil:
		return corrupt("%s has the unknown partition spec %d", m.FilePath(), m.PartitionSpecID())
	}
	content, err := t.openAvro(ctx, m.FilePath())
	if err != nil {
		return err
	}
	r, err := iceberg.NewManifestReader(m, content)
	if err != nil {
		return fmt.Errorf("read %s: %w", m.FilePath(), err)
	}
	defer func() { err = cmp.Or(err, r.Close()) }()
	for count := int32(0); ; count++ {
		e, err := r.ReadEntry()
		switch {
		case errors.Is(err, io.EOF) && count < m.AddedDataFiles()+m.ExistingDataFiles():
			return corrupt("%s has fewer files than the manifest list says", m.FilePath())
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read %s: %w", m.FilePath(), err)
		case e.Status() == iceberg.EntryStatusDELETED:
			continue
		}
		if err := visit(&liveFile{DataFile: e.DataFile(), entry: e, manifest: m.FilePath()}); err != nil {
			return err
		}
	}
}

// eachDataFile visits the data files in some manifests, with the deletes that apply to them. Only the entries of the
// delete files are held in memory.
func (t *table) eachDataFile(ctx context.Context, manifests []iceberg.ManifestFile, visit func(*liveFile) error) error {
	index := deleteIndex{table: t, byPath: map[string][]*liveFile{}, byPartition: map[string][]*liveFile{}}
	for _, m := range manifests {
		if m.ManifestContent() != iceberg.ManifestContentData {
			if err := t.eachEntry(ctx, m, index.add); err != nil {
				return err
			}
		}
	}
	for _, m := range slices.Backward(manifests) { // writers put new manifests first
		if m.ManifestContent() != iceberg.ManifestContentData {
			continue
		}
		err := t.eachEntry(ctx, m, func(f *liveFile) error {
			if err := index.attach(f); err != nil {
				return err
			}
			return visit(f)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// eachFileOf visits the data files of a snapshot, which may be nil.
func (t *table) eachFileOf(ctx context.Context, s *snapshot, visit func(*liveFile) error) error {
	manifests, err := t.manifests(ctx, s)
	if err != nil {
		return err
	}
	return t.eachDataFile(ctx, manifests, visit)
}

// deleteIndex finds the delete files of a data file, by the rules in the specification's "Scan Planning".
type deleteIndex struct {
	table               *table
	byPath, byPartition map[string][]*liveFile
	global              []*liveFile
}

// target returns the path of the only data file to which a delete file applies, or "".
func (f *liveFile) target() string {
	if f.ContentType() != iceberg.EntryContentPosDeletes {
		return ""
	}
	if path := f.ReferencedDataFile(); path != nil {
		return *path
	}
	if low := f.LowerBoundValues()[filePathID]; bytes.Equal(low, f.UpperBoundValues()[filePathID]) {
		return string(low)
	}
	return ""
}

func (x *deleteIndex) add(f *liveFile) error {
	switch target := f.target(); {
	case f.entry.SequenceNum() < 0:
		return corrupt("%s has no sequence number", f.FilePath())
	case target != "":
		x.byPath[target] = append(x.byPath[target], f)
	case f.ContentType() == iceberg.EntryContentEqDeletes && x.table.spec(int(f.SpecID())).IsUnpartitioned():
		x.global = append(x.global, f)
	default:
		key, err := x.table.partitionKey(f)
		x.byPartition[key] = append(x.byPartition[key], f)
		return err
	}
	return nil
}

func (x *deleteIndex) attach(f *liveFile) error {
	candidates := slices.Concat(x.byPath[f.FilePath()], x.global)
	if len(x.byPartition) > 0 {
		key, err := x.table.partitionKey(f)
		if err != nil {
			return err
		}
		candidates = append(candidates, x.byPartition[key]...)
	}
	if len(candidates) > 0 && f.entry.SequenceNum() < 0 {
		return corrupt("%s has no sequence number", f.FilePath())
	}
	for _, d := range candidates {
		if later := d.entry.SequenceNum() - f.entry.SequenceNum(); later > 0 || later == 0 && d.ContentType() == iceberg.EntryContentPosDeletes {
			f.deletes = append(f.deletes, d)
		}
	}
	return nil
}

func checkReadable(f iceberg.DataFile) error {
	switch {
	case len(f.KeyMetadata()) > 0:
		return unsupported("table encryption")
	case !hasFormat(f, iceberg.ParquetFile):
		return unsupported("the file format %s of %s", f.FileFormat(), f.FilePath())
	}
	return nil
}

// scan reads some fields of a data or delete file.
func (t *table) scan(ctx context.Context, file iceberg.DataFile, fields []field, s selection, visit rowFunc) error {
	if err := checkReadable(file); err != nil {
		return err
	}
	r, err := t.store.open(ctx, t.locate(file.FilePath()))
	if err != nil {
		return err
	}
	identified := len(t.fileNames) > 0
	p := projection{fields: fields}
	p.matches = func(f *field, c *parquet.Column) bool {
		if c.ID() != 0 {
			identified = true
			return c.ID() == f.ID
		}
		return slices.Contains(t.fileNames[f.ID], c.Name()) || file.ContentType() == iceberg.EntryContentPosDeletes && c.Name() == f.Name
	}
	p.missing = func(f *field) (parquet.Value, error) {
		if !identified || file.ContentType() != iceberg.EntryContentData {
			return parquet.Value{}, corrupt("the file has no column with the field ID of %s", f.Name)
		}
		if v, found, err := t.identityValue(file, f); found {
			return v, err
		}
		return parseDefault(f, defaultText(f.InitialDefault))
	}
	if err := p.scan(r, 0, s, visit); err != nil {
		return fmt.Errorf("process %s: %w", file.FilePath(), err)
	}
	return nil
}
