package format

import (
	"io"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Columnar is a file format that stores data by column and records the column locations in a footer, such as
// Parquet. Such a file is read concurrently at several offsets, and two files cannot be concatenated byte by byte.
// Columns are read into vectors and written from the encoding of package frame.
type Columnar interface {
	// Inspect returns the columns that a source can read from a complete file, and the file's first rows.
	Inspect(in io.ReaderAt, size int64, rows int) (*Table, error)
	// Open prepares to read a complete file. It returns an error if the file cannot be read as src.
	Open(src *Source, in io.ReaderAt, size int64) (ColumnReader, error)
	// ForSink returns the format with a sink's options, which affect Create and CheckRows.
	ForSink(plan.TableOptions) Columnar
	// Create starts a file with one column for each field.
	Create(w io.Writer, fields []plan.Field) (ColumnWriter, error)
	// CheckRows checks whether the frame-encoded rows in columns can be written. It returns a slice with one entry
	// per row: the row's error, or nil if the row is valid. If all rows are valid, the slice itself is nil. It is
	// safe for concurrent use.
	CheckRows(columns []byte, rows int, fields []plan.Field) ([]error, error)
}

// Joinable is a Columnar whose file can be written by several processes. The file consists of FileHeader, segments
// and FileFooter.
type Joinable interface {
	// CreateSegment starts a segment. After each row group, it writes what FileFooter needs to know about that group
	// to index, in one call.
	CreateSegment(w, index io.Writer, fields []plan.Field) ColumnWriter
	FileHeader() []byte
	// FileFooter returns the end of a file, given the concatenated indexes of its segments.
	FileFooter(index []byte, fields []plan.Field) ([]byte, error)
}

// SegmentAppender is implemented by the writers of a Joinable.
type SegmentAppender interface {
	// AppendSegment adds the rows of a segment, without encoding them again.
	AppendSegment(content, index []byte) error
}

// SchemaOnly is a number of rows for Columnar.Inspect. It asks for no rows and no Table.ListsWithNulls.
const SchemaOnly = -1

// RowGroupSkipper is implemented by a Columnar whose files record the minimum and maximum of each column for each row group.
type RowGroupSkipper interface {
	// Skip makes file skip the row groups for which canSkip returns true. file must be a reader of this format. Skip
	// must be called before Next.
	Skip(file ColumnReader, canSkip func(*vector.Bounds) bool)
}

// Table describes the contents of a file.
type Table struct {
	Fields []plan.Field
	// Untyped lists the fields that have the null type in this file. Such a field is read as text, unless another
	// file of the source gives it a type.
	Untyped []string
	// ListsWithNulls lists the list columns that have a null or non-finite element in the first rows.
	ListsWithNulls []string
	// Shapes holds what the file declares about a column beyond its entry in Fields, as the text of a plan.Shape.
	Shapes map[string]string
	// Categories holds the values of each text column that has an order of its own, from the lowest. An entry is nil if
	// the values are unknown.
	Categories map[string][]string
	// ReadOptions holds the options that a source needs in order to read the values as the types in Fields.
	ReadOptions plan.ReadOptions
	Notes       []Note
	Rows        [][]*string // the first rows; a missing value is nil
	Total       int64       // number of rows in the file
}

// ColumnReader splits a file into parts, in row order. It is not safe for concurrent use.
type ColumnReader interface {
	// Notes describes anything unusual that was found in the file.
	Notes() []string
	// Next returns the next part, or io.EOF after the last one. The part boundaries depend only on the file and its
	// source.
	Next() (ColumnPart, error)
	// Close releases the reader. It must not be called while a part is still in use.
	Close() error
}

// ByteRange is the range [From, To) of a file.
type ByteRange struct{ From, To int64 }

// RangePlanner is a file in an external system, which can fetch less if it knows what will be read.
type RangePlanner interface {
	// Expect returns the same file for a reader that needs only the given ranges, which are sorted and do not overlap.
	// Other ranges can still be read.
	Expect([]ByteRange) io.ReaderAt
}

// Splittable is a ColumnReader whose file can be split between several slices.
type Splittable interface {
	ColumnReader
	// SetByteRange restricts Next to the parts that start in the byte range [from, to). Parts are never split. It must be
	// called before Next.
	SetByteRange(from, to int64)
}

// Seeker is a ColumnReader that can skip rows faster than by calling Next.
type Seeker interface {
	ColumnReader
	// SeekRow skips ahead, so that the next part starts at or before the given row. Next must not have returned that
	// row yet.
	SeekRow(row int64) error
}

// RowCounter is a ColumnReader that knows its position.
type RowCounter interface {
	ColumnReader
	// NextRow returns the number of the next row. During a call of canSkip (see RowGroupSkipper), that is the first row
	// of the row group.
	NextRow() int64
}

// ColumnPruner is a ColumnReader that does not read unused columns at all. A caller that needs all columns of a row
// must read the row from the file again.
type ColumnPruner interface {
	ColumnReader
	SkipsUnusedColumns()
}

// ColumnPart is a range of rows in a file. Each part is used by one goroutine, but different parts may be used
// concurrently.
type ColumnPart interface {
	// StartRow returns the zero-based number of the part's first row in the file.
	StartRow() int64
	Rows() int
	// PartsSharingPages returns how many of the following parts have data in the same file pages as this part.
	// Reading is fastest if one worker reads this part and those parts.
	PartsSharingPages() int
	// Fill fills b with rows [from, to) of the part. The values stay valid until Close. It returns the rejected
	// rows, each with its row number in the file as its origin offset. The rejected rows are also in b, with
	// meaningless values.
	Fill(b *vector.Batch, from, to int) ([]sdk.Reject, error)
	// AppendJSON appends a row of the part as a JSON object with the values as they are in the file. It must be
	// called after Fill.
	AppendJSON(dst []byte, row int) []byte
	// Close releases the part.
	Close()
}

// LateReject reports an invalid value in a column that was read late. Its offset is the row's number in the file.
type LateReject struct{ Reject sdk.Reject }

// Error implements error.
func (e *LateReject) Error() string { return "invalid value in column " + e.Reject.Field }

// ColumnWriter writes one file. It is not safe for concurrent use.
type ColumnWriter interface {
	// Write writes the frame-encoded rows in columns. It does not retain columns.
	Write(columns []byte, rows int) error
	// Flush writes the buffered rows now, even if this results in a part that is too small to be read efficiently.
	Flush() error
	// Close writes the remaining rows and the file's footer.
	Close() error
}

// Borrower is a ColumnWriter that can encode rows in the background without copying them first.
type Borrower interface {
	// Borrow is like Write, but retains columns.
	Borrow(columns []byte, rows int) error
	// AfterUse arranges for release to be called once the columns that have been borrowed so far are no longer in use.
	// After an error, it may never be called.
	AfterUse(release func())
}
