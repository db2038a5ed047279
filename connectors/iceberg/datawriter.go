package iceberg

import (
	"context"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
)

// dataWriter divides rows into data files, by partition and size.
//
// Only one file is open at a time, because a Parquet writer needs buffers for each column. The rows of the other
// partitions wait in memory. When they exceed the budget, the partition with the most rows gets the open file. If
// that would leave many small files, they are spilled instead.
type dataWriter struct {
	table       *table
	fields      []field
	partitioner *partitioner

	partitions []map[int]any  // the values of each partition
	numbers    map[string]int // indexes into partitions
	waiting    spill          // has one bucket for each partition
	unsorted   bool           // a row was not in the newest partition
	open       int
	file       *fileWriter // nil until the open partition's next row
	fileBytes  int

	written []iceberg.DataFile
}

// maxSpillFiles limits the temporary space, and keeps the buffers for reading it large.
const maxSpillFiles = 32

// writeData writes the rows that produce emits, in the table's current partitioning. After an error, no file remains.
func (t *table) writeData(ctx context.Context, fields []field, produce func(emit rowFunc) error) ([]iceberg.DataFile, error) {
	p, err := newPartitioner(t.spec(t.DefaultSpecID), fields)
	if err != nil {
		return nil, err
	}
	w := &dataWriter{table: t, fields: fields, partitioner: p, numbers: map[string]int{}, waiting: spill{table: t}, fileBytes: t.targetFileBytes()}
	defer w.waiting.reset(ctx)
	err = produce(func(_ int64, row parquet.Row) error { return w.add(ctx, row) })
	if err == nil {
		err = w.drain(ctx)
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
	return max(1, min(t.budget, t.settings.fileBytes))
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
	partition, known := w.numbers[string(key)]
	if !known {
		partition = len(w.partitions)
		w.numbers[string(key)], w.partitions = partition, append(w.partitions, w.partitioner.values())
	}
	if partition == w.open {
		return w.write(ctx, partition, row)
	}
	w.unsorted = w.unsorted || partition < len(w.partitions)-1
	w.waiting.hold(partition, record{row: row})
	if w.waiting.bytes < w.table.budget {
		return nil
	}
	return w.freeMemory(ctx)
}

func (w *dataWriter) freeMemory(ctx context.Context) error {
	largest, buckets := 0, w.waiting.buckets
	for i := range buckets {
		if len(buckets[i]) > len(buckets[largest]) {
			largest = i
		}
	}
	switch {
	case !w.unsorted || len(buckets[largest]) >= w.table.budget/2:
		return eachRecord(w.waiting.take(largest), func(r record) error { return w.write(ctx, largest, r.row) })
	case len(w.waiting.files) < maxSpillFiles:
		return w.waiting.flush(ctx)
	}
	return w.drain(ctx)
}

// drain writes all rows that have waited.
func (w *dataWriter) drain(ctx context.Context) error {
	defer w.waiting.reset(ctx)
	reader, err := w.waiting.open(ctx)
	for partition := 0; partition < len(w.partitions) && err == nil; partition++ {
		err = reader.next(func(r record) error { return w.write(ctx, partition, r.row) })
	}
	return err
}

func (w *dataWriter) write(ctx context.Context, partition int, row parquet.Row) error {
	if partition != w.open {
		if err := w.finishFile(ctx); err != nil {
			return err
		}
		w.open = partition
	}
	if w.file == nil {
		w.file = newFileWriter(w.fields, &w.table.settings.data)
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
		content: iceberg.EntryContentData, format: iceberg.ParquetFile, spec: w.table.DefaultSpecID, partition: w.partitions[w.open],
		rows: w.file.rows, data: w.file.content.Bytes(),
	})
	if err != nil {
		return err
	}
	w.file.describe(entry)
	w.written, w.file = append(w.written, entry.Build()), nil
	return nil
}
