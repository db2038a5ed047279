package iceberg

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/sdk/connector"
)

// selection is the rows from one position up to another, without those in skip.
type selection struct {
	from, to int64
	skip     connector.Positions
	// onInvalid may replace the error for a row that does not fit the fields. If it returns nil, the row is omitted.
	onInvalid func(position int64, err error) error
}

func (s selection) invalid(position int64, err error) error {
	err = fmt.Errorf("row %d: %w", position+1, err)
	if s.onInvalid == nil {
		return err
	}
	return s.onInvalid(position, err)
}

func allExcept(skip connector.Positions) selection { return selection{to: math.MaxInt64, skip: skip} }

// only selects the given rows, from a position on.
func only(rows connector.Positions, from int64) selection {
	skip := make(connector.Positions, len(rows))
	for i, b := range rows {
		skip[i] = ^b
	}
	return selection{from: from, to: 8 * int64(len(rows)), skip: skip}
}

// overlaps reports whether any row of a range is selected.
func (s selection) overlaps(from, to int64) bool {
	from, to = max(from, s.from), min(to, s.to)
	return from < to && s.skip.Count(from, to) < to-from
}

// rowFunc receives a row, which is valid only during the call.
type rowFunc func(position int64, row parquet.Row) error

// scan reads the selected rows of a file, whose first row has the given position.
func (p *projection) scan(r *io.SectionReader, position int64, s selection, visit rowFunc) error {
	// Each column has its own buffer, and each refill may be a request to S3.
	buffer := 1 << 20
	for columns := len(leavesOf(p.fields...)); buffer > 16<<10 && (buffer*columns > 8<<20 || int64(buffer) > r.Size()); {
		buffer /= 2
	}
	file, err := openParquet(r, parquet.ReadBufferSize(buffer))
	if err != nil {
		return err
	}
	plans, err := p.plan(p.fields, file.Root(), "", []int{0})
	if err != nil {
		return err
	}
	if err := checkEncodings(file.Metadata(), plans); err != nil {
		return err
	}
	for _, group := range file.RowGroups() {
		if s.overlaps(position, position+group.NumRows()) {
			if err := scanGroup(group, plans, position, s, visit); err != nil {
				return err
			}
		}
		position += group.NumRows()
	}
	return nil
}

// checkEncodings refuses DuckDB's deltas of 32-bit integers. They can have 33 bits, which parquet-go decodes wrongly.
func checkEncodings(file *format.FileMetaData, plans []leafPlan) error {
	for _, l := range plans {
		if l.convert == nil || l.column.Type().Kind() != parquet.Int32 || !strings.HasPrefix(file.CreatedBy, "DuckDB") {
			continue
		}
		for _, group := range file.RowGroups {
			if slices.Contains(group.Columns[l.column.Index()].MetaData.Encoding, format.DeltaBinaryPacked) {
				return unsupported("DuckDB's encoding DELTA_BINARY_PACKED in the 32-bit key column %s", l.path)
			}
		}
	}
	return nil
}

func openParquet(r *io.SectionReader, options ...parquet.FileOption) (*parquet.File, error) {
	return parquet.OpenFile(r, r.Size(), append(options, parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true), parquet.SkipMagicBytes(true))...)
}

func scanGroup(group parquet.RowGroup, plans []leafPlan, position int64, s selection, visit rowFunc) (err error) {
	cursors := make([]cursor, len(plans))
	for i, l := range plans {
		if l.column != nil {
			cursors[i] = cursor{pages: group.ColumnChunks()[l.column.Index()].Pages(), repeated: l.column.MaxRepetitionLevel() > 0}
			defer func() { err = cmp.Or(err, cursors[i].pages.Close()) }()
		}
	}
	var row parquet.Row
	var values []parquet.Value
	for end := min(s.to, position+group.NumRows()); position < end; position++ {
		row = row[:0]
		selected := position >= s.from && !s.skip.Has(position)
		for i := range plans {
			if values, err = cursors[i].appendRow(values[:0]); err != nil {
				return fmt.Errorf("read column %s: %w", plans[i].path, err)
			}
			for k := 0; selected && k < len(values); k++ {
				if row, err = plans[i].appendTo(row, values[k], i); err == nil {
					continue
				}
				if err := s.invalid(position, err); err != nil {
					return err
				}
				selected = false
			}
		}
		if selected {
			if err := visit(position, row); err != nil {
				return err
			}
		}
	}
	return nil
}

// cursor reads a column chunk row by row. The zero value has one null in each row.
//
// Pages are left to the garbage collector instead of being released, because the values of a row refer to them.
type cursor struct {
	pages    parquet.Pages
	repeated bool
	page     parquet.ValueReader
	buffer   [128]parquet.Value
	unread   []parquet.Value
}

// appendRow appends the values of the next row to an empty slice.
func (c *cursor) appendRow(values []parquet.Value) ([]parquet.Value, error) {
	if c.pages == nil {
		return append(values, parquet.Value{}), nil
	}
	for len(values) == 0 || c.repeated {
		if len(c.unread) == 0 {
			if err := c.fill(); errors.Is(err, io.EOF) && len(values) > 0 {
				break
			} else if err != nil {
				return nil, err
			}
		}
		if len(values) > 0 && c.unread[0].RepetitionLevel() == 0 {
			break
		}
		values, c.unread = append(values, c.unread[0]), c.unread[1:]
	}
	return values, nil
}

func (c *cursor) fill() error {
	for len(c.unread) == 0 {
		if c.page == nil {
			page, err := c.pages.ReadPage()
			if err != nil {
				return err
			}
			c.page = page.Values()
		}
		n, err := c.page.ReadValues(c.buffer[:])
		c.unread = c.buffer[:n]
		if errors.Is(err, io.EOF) {
			c.page = nil
		} else if err != nil {
			return err
		}
	}
	return nil
}
