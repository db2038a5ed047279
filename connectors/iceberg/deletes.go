package iceberg

import (
	"bytes"
	"context"
	"io"
	"iter"
	"math/bits"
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

var (
	rowIDField       = field{ID: rowIDID, Name: "_row_id", Type: dataType{kind: "long"}}
	lastUpdatedField = field{ID: lastUpdatedID, Name: "_last_updated_sequence_number", Type: dataType{kind: "long"}}
)

func (t *table) hasLineage() bool { return t.FormatVersion >= 3 }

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

// writeDeletes writes the delete file for one data file. It has the partition spec of the data file, not the table's
// current one, because readers would otherwise ignore it.
func (t *table) writeDeletes(ctx context.Context, f iceberg.DataFile, deleted connector.Positions) (iceberg.DataFile, error) {
	file := newFile{content: iceberg.EntryContentPosDeletes, spec: int(f.SpecID()), partition: f.Partition(), rows: countOf(deleted)}
	if t.FormatVersion >= 3 {
		return t.writeVector(ctx, file, f.FilePath(), deleted)
	}
	w, path := newFileWriter(positionDeleteFields, &t.settings.deletes), parquet.ByteArrayValue([]byte(f.FilePath())).Level(0, 0, 0)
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
	w.describe(entry)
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
