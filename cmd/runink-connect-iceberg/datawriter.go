package main

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
)

// dataWriter divides rows into data files, by partition and size.
//
// Only one file is open at a time, because a Parquet writer needs buffers for each column. The rows of the other
// partitions wait in memory. When they exceed the budget, the partition with the most rows gets the open file.
type dataWriter struct {
	table       *table
	fields      []field
	partitioner *partitioner

	waiting      map[string]*partitionRows
	waitingBytes int
	open         *partitionRows
	file         *fileWriter // nil until the open partition's next row
	fileBytes    int

	written []iceberg.DataFile
}

type partitionRows struct {
	key    string
	values map[int]any
	rows   []byte // see appendRow
}

// writeData writes the rows that produce emits, in the table's current partitioning. After an error, no file remains.
func (t *table) writeData(ctx context.Context, fields []field, produce func(emit rowFunc) error) ([]iceberg.DataFile, error) {
	p, err := newPartitioner(t.spec(t.DefaultSpecID), fields)
	if err != nil {
		return nil, err
	}
	w := &dataWriter{table: t, fields: fields, partitioner: p, waiting: map[string]*partitionRows{}, fileBytes: t.targetFileBytes()}
	err = produce(func(_ int64, row parquet.Row) error { return w.add(ctx, row) })
	for _, key := range slices.Sorted(maps.Keys(w.waiting)) {
		if err == nil {
			err = w.switchTo(ctx, w.waiting[key])
		}
	}
	if err == nil {
		err = w.finishFile(ctx)
	}
	if err != nil {
		t.store.discard(ctx, pathsOf(w.written))
		return nil, err
	}
	return w.written, nil
}

func (t *table) targetFileBytes() int {
	return max(1, min(t.budget, t.Properties.GetInt("write.target-file-size-bytes", t.budget)))
}

func pathsOf(files []iceberg.DataFile) (paths []string) {
	for _, f := range files {
		paths = append(paths, f.FilePath())
	}
	return paths
}

func (w *dataWriter) add(ctx context.Context, row parquet.Row) error {
	key, err := w.partitioner.assign(row)
	if err != nil {
		return err
	}
	if w.open == nil {
		w.open = &partitionRows{key: string(key), values: w.partitioner.values()}
	}
	if w.open.key == string(key) {
		return w.write(ctx, row)
	}
	p := w.waiting[string(key)]
	if p == nil {
		p = &partitionRows{key: string(key), values: w.partitioner.values()}
		w.waiting[p.key] = p
	}
	w.waitingBytes -= cap(p.rows)
	p.rows = appendRow(p.rows, row)
	w.waitingBytes += cap(p.rows)
	if w.waitingBytes < w.table.budget {
		return nil
	}
	for _, other := range w.waiting {
		if len(other.rows) > len(p.rows) {
			p = other
		}
	}
	return w.switchTo(ctx, p)
}

// switchTo opens a partition, and writes the rows that have waited.
func (w *dataWriter) switchTo(ctx context.Context, p *partitionRows) error {
	err := w.finishFile(ctx)
	delete(w.waiting, p.key)
	w.open, w.waitingBytes = p, w.waitingBytes-cap(p.rows)
	for row := (parquet.Row{}); len(p.rows) > 0 && err == nil; {
		row, p.rows = cutRow(row[:0], p.rows)
		err = w.write(ctx, row)
	}
	p.rows = nil
	return err
}

func (w *dataWriter) write(ctx context.Context, row parquet.Row) error {
	if w.file == nil {
		w.file = newFileWriter(w.fields)
	}
	if err := w.file.write(row); err != nil || w.file.content.Len() < w.fileBytes {
		return err
	}
	return w.finishFile(ctx)
}

func (w *dataWriter) finishFile(ctx context.Context) error {
	if w.file == nil {
		return nil
	}
	if err := w.file.close(); err != nil {
		return err
	}
	entry, err := w.table.upload(ctx, newFile{
		content: iceberg.EntryContentData, format: iceberg.ParquetFile, spec: w.table.DefaultSpecID, partition: w.open.values,
		rows: w.file.rows, data: w.file.content.Bytes(),
	})
	if err != nil {
		return err
	}
	w.file.describe(entry, boundLength)
	w.written, w.file = append(w.written, entry.Build()), nil
	return nil
}

// appendRow encodes a row, in about a quarter of the memory that a parquet.Row takes.
func appendRow(dst []byte, row parquet.Row) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(row)))
	for _, v := range row {
		dst = appendValue(append(dst, byte(v.RepetitionLevel()), byte(v.DefinitionLevel())), v)
	}
	return dst
}

func cutRow(row parquet.Row, b []byte) (_ parquet.Row, rest []byte) {
	count, size := binary.Uvarint(b)
	b = b[size:]
	for column := -1; count > 0; count-- {
		if b[0] == 0 {
			column++
		}
		v, rest := cutValue(b[2:])
		row, b = append(row, v.Level(int(b[0]), int(b[1]), column)), rest
	}
	return row, b
}
