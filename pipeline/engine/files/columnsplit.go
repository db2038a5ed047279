package files

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/connector"
)

// ColumnReader reads one columnar file of a source, part by part.
type ColumnReader struct {
	in          *Input
	rd          Reader
	file        format.ColumnReader
	temp        scratch.File // holds a copy of the input if it is a pipe
	base        int64        // offset of the first row
	rowsSeen    int64        // rows read or skipped so far
	reread      *rereadFile  // rereads rejected rows; nil until the file is open
	rereadLater bool         // reread stays usable until the slice ends
	started     bool
	skipped     []Skipped // row groups skipped since the last chunk
	empty       bool      // another slice reads the whole file
	deleted     connector.Positions
	newColumn   error // fails the run if the file has any row
}

// RandomAccess is implemented by Readers that can read at any offset, such as regular files.
type RandomAccess interface {
	io.ReaderAt
	Size() int64
}

func (in *Input) newColumnReader(ctx context.Context, rd Reader, split Split) (splitReader, error) {
	c := &ColumnReader{in: in, rd: rd}
	file, ok := rd.(RandomAccess)
	if !ok {
		var err error
		if file, err = c.bufferToTemp(); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	var err error
	if c.deleted, err = in.deletedRows(ctx, split); err != nil {
		return nil, errors.Join(err, c.close())
	}
	usedColumns := in.sourceFor(split)
	usedColumns.AcceptsDeferred, usedColumns.LargeParts = true, !in.Slice.FixedBatches
	if in.Block.Late {
		usedColumns.Late = format.LateFixed
		if in.Block.OnError == "fail" && len(c.deleted) == 0 { // Invalid text in a deleted row must not fail the run.
			usedColumns.Late = format.LateAll
		}
	}
	usedColumns.Columns = slices.Clone(usedColumns.Columns)
	for i := range usedColumns.Columns {
		usedColumns.Columns[i].Unused, usedColumns.Columns[i].Members = !in.Block.Use[i], in.Block.Members[i]
	}
	usedColumns.OnNewColumn = func(name string) { c.newColumn = cmp.Or(c.newColumn, newColumnError(name)) }
	if c.file, err = in.columnar.Open(usedColumns, file, file.Size()); err != nil {
		return nil, errors.Join(err, c.close())
	}
	c.reread = in.newRereadFile(split, 0, in.reopener(ctx, rd, split))
	c.reread.file = openFile{file, c.closeFile}
	if in.Block.Pushed != nil {
		in.columnar.(format.RowGroupSkipper).Skip(c.file, func(group *vector.Bounds) bool {
			by := in.excludedBy(group)
			if by == nil {
				return false
			}
			c.skipped, c.rowsSeen = append(c.skipped, Skipped{c.liveRows(group.Rows), by}), c.rowsSeen+group.Rows
			return true
		})
	}
	if split.To > 0 {
		c.restrictTo(split)
	}
	return c, nil
}

func (c *ColumnReader) start(base int64) {
	c.base, c.reread.base, c.started = base, base, true
	c.in.recordSnapshot(c.reread.split)
	_, local := c.rd.(*fileReader)
	c.rereadLater = c.in.reread.add(c.reread, c.in.store != 0, local)
}

// excludedBy returns the first step that would drop all rows of a row group, or nil.
func (in *Input) excludedBy(group *vector.Bounds) *planner.Block {
	in.excludes = vector.Grown(in.excludes, len(in.Block.Pushed))
	for i, p := range in.Block.Pushed {
		switch op := p.Step.Op.(type) {
		case operator.KeyFilter:
			in.excludes[i] = op.MatchesNone
		case operator.Filter:
			if in.excludes[i] == nil {
				setup := operator.Setup{Plan: in.Slice.Plan, Block: p.Step.Block, Env: in.Env}
				in.excludes[i] = setup.Compiler(setup.In(0)).Excludes(op.Condition(), setup.Plan.UsesSQLNulls(setup.Block))
			}
		}
		if in.excludes[i](p.Columns.Bounds(group)) {
			return p.Step
		}
	}
	return nil
}

// sourceFor returns the description of the source with which a columnar split is opened.
func (in *Input) sourceFor(split Split) *format.Source {
	src := *in.spec.ForFile(split.Path)
	if split.Table != nil {
		src = *in.spec.ForTableFile(split.Table, split.File)
	}
	src.Footer = in.Footers.of(in.Block.Name, split.Index)
	return &src
}

// restrictTo limits the reader to a byte range of the file. If the file cannot be split, the slice that was assigned
// the first range reads the entire file, and the other slices read nothing.
func (c *ColumnReader) restrictTo(part Split) {
	if f, ok := c.file.(format.Splittable); ok {
		f.SetByteRange(part.From, part.To)
	} else {
		c.empty = part.From > 0
	}
}

func (c *ColumnReader) notes() []string { return c.file.Notes() }

func (c *ColumnReader) end() int64 { return c.base + c.rowsSeen }

// bufferToTemp copies a pipe into a temporary file.
func (c *ColumnReader) bufferToTemp() (RandomAccess, error) {
	const op = "buffer source"
	var err error
	if c.temp, err = cmp.Or(c.in.Scratch, scratch.Memory()).New(); err != nil {
		return nil, errs.Wrap(op, err)
	}
	n, err := io.Copy(io.NewOffsetWriter(c.temp, 0), c.rd)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	return io.NewSectionReader(c.temp, 0, n), nil
}

// next returns a chunk of consecutive parts that share pages, up to the stage's PartsPerChunk.
func (c *ColumnReader) next(context.Context) (ch Chunk, err error) {
	if c.empty {
		return Chunk{}, io.EOF
	}
	ch.Columns, ch.Base = c, c.base
	workers := c.in.Workers
	if c.in.Block.StopsFor != nil {
		workers = 2 // the last row that is read must not depend on the number of workers
	}
	for limit := min(c.in.partsPerChunk.Max, c.in.partsPerChunk.First+c.in.partsReturned/(2*workers)); len(ch.Parts) < limit; c.in.partsReturned++ {
		p, err := c.file.Next()
		ch.Skipped, c.skipped = append(ch.Skipped, c.skipped...), nil
		if errors.Is(err, io.EOF) && len(ch.Skipped) > 0 {
			break
		}
		if err != nil {
			return Chunk{}, err
		}
		if c.newColumn != nil {
			p.Close()
			return Chunk{}, c.newColumn
		}
		c.rowsSeen += int64(p.Rows())
		ch.Parts = append(ch.Parts, p)
		if p.PartsSharingPages() == 0 {
			limit = 0
		}
	}
	return ch, nil
}

func (c *ColumnReader) verify() error { return c.rd.Verify() }

func (c *ColumnReader) close() error {
	var err error
	if c.file != nil {
		err = c.file.Close()
	}
	if c.started {
		return errors.Join(err, c.in.reread.finishFile(c.reread))
	}
	return errors.Join(err, c.closeFile())
}

func (c *ColumnReader) closeFile() error {
	if c.temp != nil {
		return errors.Join(c.temp.Close(), c.rd.Close())
	}
	return c.rd.Close()
}

// Origins returns the origins of the rows of a part, which belongs to the chunk with sequence number seq.
func (c *ColumnReader) Origins(p format.ColumnPart, seq uint64) vector.Origins {
	// A row of a columnar file has no original bytes, so a rejected row is reported as JSON.
	from := vector.Origins{Source: c.in.Block.Name, Seq: seq, Original: func(dst []byte, o sdk.Origin) ([]byte, error) {
		return p.AppendJSON(dst, int(o.Offset-c.base-p.StartRow())), nil
	}}
	if c.rereadLater {
		from.Stored, from.Store = c.in.reread.Original, c.in.store
	}
	if _, sparse := c.file.(format.ColumnPruner); sparse && (c.in.Block.Late || len(c.in.Block.Members) > 0 || slices.Contains(c.in.Block.Use, false)) {
		from.Original = c.in.reread.Original
	}
	return from
}
