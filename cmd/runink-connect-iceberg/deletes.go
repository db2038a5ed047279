package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"math"
	"math/bits"
	"slices"
	"strconv"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/puffin"
	"github.com/apache/iceberg-go/table/dv"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// Reserved field IDs.
const (
	filePathID    = 2147483546
	positionID    = 2147483545
	rowIDID       = 2147483540
	lastUpdatedID = 2147483539
	rowPositionID = 2147483645
)

var positionDeleteFields = []field{
	{ID: filePathID, Name: "file_path", Required: true, Type: dataType{kind: "string"}},
	{ID: positionID, Name: "pos", Required: true, Type: dataType{kind: "long"}},
}

func countOf(p connector.Positions) (n int64) {
	for _, b := range p {
		n += int64(bits.OnesCount8(b))
	}
	return n
}

func eachPosition(p connector.Positions) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for i, b := range p {
			for ; b != 0; b &= b - 1 {
				if !yield(int64(i)*8 + int64(bits.TrailingZeros8(b))) {
					return
				}
			}
		}
	}
}

// deletedRows returns the rows of a data file that any kind of delete has removed.
func (t *table) deletedRows(ctx context.Context, f *liveFile) (connector.Positions, error) {
	deleted, err := t.deletedByPosition(ctx, f)
	if err != nil {
		return nil, err
	}
	byColumns := map[string][]*liveFile{}
	for _, d := range f.deletes {
		if d.ContentType() == iceberg.EntryContentEqDeletes {
			columns := fmt.Sprint(d.EqualityFieldIDs())
			byColumns[columns] = append(byColumns[columns], d)
		}
	}
	for _, deletes := range byColumns {
		if err := t.applyEqualityDeletes(ctx, f, deletes, &deleted); err != nil {
			return nil, err
		}
	}
	return deleted, nil
}

func (t *table) deletedByPosition(ctx context.Context, f *liveFile) (deleted connector.Positions, err error) {
	add := func(position int64) error {
		if position >= f.Count() {
			return corrupt("position %d is deleted in %s, which has %d rows", position, f.FilePath(), f.Count())
		}
		return deleted.Add(position)
	}
	isVector := func(d *liveFile) bool { return hasFormat(d, iceberg.PuffinFile) }
	hasVector := slices.ContainsFunc(f.deletes, isVector) // a vector includes all earlier position deletes
	for _, d := range f.deletes {
		if isVector(d) {
			err = t.readVector(ctx, d, add)
		} else if !hasVector && d.ContentType() == iceberg.EntryContentPosDeletes {
			err = t.scan(ctx, d, positionDeleteFields, allExcept(nil), func(_ int64, row parquet.Row) error {
				if string(row[0].ByteArray()) != f.FilePath() {
					return nil
				}
				return add(row[1].Int64())
			})
		}
		if err != nil {
			return nil, err
		}
	}
	return deleted, nil
}

func (t *table) readVector(ctx context.Context, d *liveFile, add func(int64) error) error {
	r, err := t.store.open(ctx, t.locate(d.FilePath()))
	if err != nil {
		return err
	}
	offset, size := d.ContentOffset(), d.ContentSizeInBytes()
	if d.target() == "" || offset == nil || size == nil || *offset < 0 || *size < 0 || *size > r.Size()-*offset {
		return corrupt("the deletion vector in %s lacks its data file or a valid range", d.FilePath())
	}
	blob := make([]byte, *size)
	if _, err := io.ReadFull(io.NewSectionReader(r, *offset, *size), blob); err != nil {
		return err
	}
	vector, err := dv.DeserializeDV(blob, d.Count())
	if err != nil {
		return corrupt("%s: %w", d.FilePath(), err)
	}
	for position := range vector.Positions() {
		if err := add(int64(position)); err != nil {
			return err
		}
	}
	return nil
}

// applyEqualityDeletes applies delete files that all compare the same columns.
func (t *table) applyEqualityDeletes(ctx context.Context, f *liveFile, deletes []*liveFile, deleted *connector.Positions) error {
	var fields []field
	for _, id := range deletes[0].EqualityFieldIDs() {
		column, err := t.scalarColumn(id)
		if err != nil {
			return err
		}
		fields = append(fields, column)
	}
	if len(fields) == 0 {
		return corrupt("%s has no equality field IDs", deletes[0].FilePath())
	}
	keys := newKeySet(fields)
	for _, d := range deletes {
		err := t.scan(ctx, d, fields, allExcept(nil), func(position int64, row parquet.Row) error {
			keys.add(position, row)
			if keys.bytes < t.budget {
				return nil
			}
			full := keys
			keys = newKeySet(fields)
			return full.search(ctx, t, f, deleted)
		})
		if err != nil {
			return err
		}
	}
	return keys.search(ctx, t, f, deleted)
}

// writeDeletes writes the delete file for one data file. It has the partition spec of the data file, not the table's
// current one, because readers would otherwise ignore it.
func (t *table) writeDeletes(ctx context.Context, f *liveFile, deleted connector.Positions) (iceberg.DataFile, error) {
	file := newFile{content: iceberg.EntryContentPosDeletes, spec: int(f.SpecID()), partition: f.Partition(), rows: countOf(deleted)}
	if t.FormatVersion >= 3 {
		return t.writeVector(ctx, file, f.FilePath(), deleted)
	}
	w, path := newFileWriter(positionDeleteFields), parquet.ByteArrayValue([]byte(f.FilePath())).Level(0, 0, 0)
	for position := range eachPosition(deleted) {
		if err := w.write(parquet.Row{path, parquet.Int64Value(position).Level(0, 0, 1)}); err != nil {
			return nil, err
		}
	}
	if err := w.close(); err != nil {
		return nil, err
	}
	file.format, file.data = iceberg.ParquetFile, w.content.Bytes()
	entry, err := t.upload(ctx, file)
	if err != nil {
		return nil, err
	}
	w.describe(entry, math.MaxInt) // complete bounds tell readers the data file
	return entry.Build(), nil
}

func (t *table) writeVector(ctx context.Context, file newFile, target string, deleted connector.Positions) (iceberg.DataFile, error) {
	vector := dv.NewRoaringPositionBitmap()
	for position := range eachPosition(deleted) {
		vector.Set(uint64(position))
	}
	data, err := dv.SerializeDV(vector)
	if err != nil {
		return nil, err
	}
	var content bytes.Buffer
	w, err := puffin.NewWriter(&content)
	if err != nil {
		return nil, err
	}
	blob, err := w.AddBlob(puffin.BlobMetadataInput{
		Type: puffin.BlobTypeDeletionVector, SnapshotID: -1, SequenceNumber: -1, Fields: []int32{rowPositionID},
		Properties: map[string]string{"referenced-data-file": target, "cardinality": strconv.FormatInt(file.rows, 10)},
	}, data)
	if err == nil {
		err = w.Finish()
	}
	if err != nil {
		return nil, err
	}
	file.format, file.data = iceberg.PuffinFile, content.Bytes()
	entry, err := t.upload(ctx, file)
	if err != nil {
		return nil, err
	}
	return entry.ReferencedDataFile(target).ContentOffset(blob.Offset).ContentSizeInBytes(blob.Length).Build(), nil
}
