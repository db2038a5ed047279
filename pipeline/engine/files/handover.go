package files

import (
	"io"
	"sync"

	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/pipeline/format"
)

// The records of a sink are written by one goroutine at a time. Copying them there would limit the speed of a large machine, so
// the buffer that a worker has filled is handed over to the format instead, and the worker gets another one.

// minHandedBytes is the size below which copying records is cheaper than keeping their buffer.
const minHandedBytes = 16 << 10

var idleRecordBuffers sync.Pool

// handOver writes records to w, which may keep their memory. It returns an empty buffer that the caller owns instead.
func handOver(w io.Writer, records []byte) (spare []byte, err error) {
	file, borrower := borrowerOf(w)
	isMostlyUsed := 2*len(records) >= cap(records) // The format counts only the records against its memory.
	if borrower == nil || len(records) < minHandedBytes || !isMostlyUsed {
		_, err = w.Write(records)
		return records[:0], err
	}
	err = file.eachBatch(records, borrower.Borrow)
	borrower.AfterUse(func() { idleRecordBuffers.Put(&records) })
	if idle, ok := idleRecordBuffers.Get().(*[]byte); ok {
		return (*idle)[:0], err
	}
	return make([]byte, 0, len(records)+len(records)/8), err
}

// borrowerOf returns nil unless w passes its input directly to a format.Borrower.
func borrowerOf(w io.Writer) (*columnFileWriter, format.Borrower) {
	if chain, ok := w.(*writerChain); ok {
		w = chain.Writer
	}
	file, ok := w.(*columnFileWriter)
	if !ok {
		return nil, nil
	}
	borrower, _ := file.ColumnWriter.(format.Borrower)
	return file, borrower
}

// HandOver is like Append, but may keep the memory of records. It returns an empty buffer that the caller owns instead.
func (x *PartWriter) HandOver(records []byte, rows int64) (spare []byte, err error) {
	if x.fileWriter == nil {
		return records[:0], x.Append(records, rows)
	}
	x.rows += rows
	if staged, ok := x.fileWriter.(*manifestWriter); ok {
		spare, err = staged.HandOver(records)
	} else {
		spare, err = handOver(x.fileWriter, records)
	}
	if err != nil {
		return spare, err
	}
	return spare, fault.Hit("slice.sink.written")
}

// HandOver is like Write, but may keep the memory of records. It returns an empty buffer that the caller owns instead.
func (g fileGrouper) HandOver(records []byte) (spare []byte, err error) {
	if g.sorter != nil || len(records) == 0 {
		_, err = g.Write(records)
		return records[:0], err
	}
	file, err := g.to.writerFor(g.output.URI, len(records))
	if err != nil {
		return records[:0], err
	}
	return handOver(file, records)
}
