package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// columnRoot reads the parts of a source's file.
type columnRoot struct {
	r       *Run
	b       *block
	rd      Reader
	file    format.ColumnReader
	temp    scratch.File // holds what came from a pipe
	base    int64        // the offset of the first row
	seen    int64        // rows of the parts so far
	again   *fileRows    // reads rows again; nil until the file is open
	lasts   bool         // again works until the slice ends
	given   int          // parts
	skipped int64        // rows since the last chunk
	none    bool         // another slice reads the file
}

// anywhere is a Reader of a file: it can be read at any place.
type anywhere interface {
	io.ReaderAt
	Size() int64
}

func (r *Run) newColumnRoot(ctx context.Context, b *block, rd Reader, split Split, base int64) (splitRoot, error) {
	c := &columnRoot{r: r, b: b, rd: rd, base: base}
	in, ok := rd.(anywhere)
	if !ok {
		var err error
		if in, err = c.keep(); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	var err error
	whole := b.want.In(split.Path)
	used := *whole
	used.Defers = true
	used.Columns = slices.Clone(whole.Columns)
	for i := range used.Columns {
		used.Columns[i].Unused = !b.Use[i]
	}
	if c.file, err = b.columnar.Open(&used, in, in.Size()); err != nil {
		return nil, errors.Join(err, c.close())
	}
	c.again = &fileRows{
		base: base, file: openFile{in, c.closeFile}, reopen: r.reopener(ctx, b, rd, split),
		read: func(in anywhere) (format.ColumnReader, error) { return b.columnar.Open(whole, in, in.Size()) },
	}
	_, local := rd.(*fileReader)
	c.lasts = b.reread.add(c.again, b.store != 0, local)
	if b.Pushed != nil {
		compiler := eval.Compiler{Fields: b.Fields, Param: r.job.Env.Param}
		excludes := compiler.Excludes(b.Pushed, r.job.Plan.Nulls == plan.NullsSQL)
		b.columnar.(format.Bounded).Skip(c.file, func(group *vector.Bounds) bool {
			if !excludes(group) {
				return false
			}
			c.skipped, c.seen = c.skipped+group.Rows, c.seen+group.Rows
			return true
		})
	}
	if split.To > 0 {
		c.narrow(split)
	}
	return c, nil
}

// narrow has the root read only a part of the file. A file that cannot be divided belongs to the first part.
func (c *columnRoot) narrow(part Split) {
	if f, ok := c.file.(format.Divided); ok {
		f.Only(part.From, part.To)
	} else {
		c.none = part.From > 0
	}
}

func (c *columnRoot) notes() []string { return c.file.Notes() }

func (c *columnRoot) end() int64 { return c.base + c.seen }

// keep copies a pipe into a temporary file.
func (c *columnRoot) keep() (anywhere, error) {
	const op = "keep source"
	var err error
	if c.temp, err = cmp.Or(c.r.job.Scratch, scratch.Memory()).New(); err != nil {
		return nil, errs.Wrap(op, err)
	}
	n, err := io.Copy(io.NewOffsetWriter(c.temp, 0), c.rd)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	return io.NewSectionReader(c.temp, 0, n), nil
}

// next returns parts that share pages, up to what the trunk allows. The first chunks are small, so that all workers get some
// of a small file.
func (c *columnRoot) next(context.Context) (ch chunk, err error) {
	if c.none {
		return chunk{}, io.EOF
	}
	for most := min(c.r.partsEach, 1+c.given/(2*c.r.job.Workers)); len(ch.parts) < most; c.given++ {
		p, err := c.file.Next()
		if ch.skipped, c.skipped = ch.skipped+c.skipped, 0; errors.Is(err, io.EOF) && ch.skipped > 0 {
			break
		}
		if errors.Is(err, io.EOF) {
			err = cmp.Or(c.rd.Verify(), err)
		}
		if err != nil {
			return chunk{}, err
		}
		c.seen += int64(p.Rows())
		if ch.parts = append(ch.parts, p); p.Following() == 0 {
			most = 0
		}
	}
	return ch, nil
}

func (c *columnRoot) close() error {
	var err error
	if c.file != nil {
		err = c.file.Close()
	}
	if c.again != nil {
		return errors.Join(err, c.b.reread.rest(c.again))
	}
	return errors.Join(err, c.closeFile())
}

func (c *columnRoot) closeFile() error {
	if c.temp != nil {
		return errors.Join(c.temp.Close(), c.rd.Close())
	}
	return c.rd.Close()
}

func (c *columnRoot) load(w *worker, ch chunk) (err error) {
	if d := w.delta(c.b); ch.skipped > 0 { // The counts are those of the pipeline as it was written.
		d.in, d.out = d.in+ch.skipped, d.out+ch.skipped
		w.delta(c.b.out[0].to).in += ch.skipped
	}
	for _, p := range ch.parts {
		if err == nil {
			err = c.loadPart(w.inst(c.b), p, ch.seq)
		}
		p.Close()
	}
	return err
}

// loadPart carries the rows of a part on, in pieces that bound what the steps hold.
func (c *columnRoot) loadPart(in *inst, p format.ColumnPart, seq uint64) error {
	// A row has no bytes in the file: whoever rejects it is given the row as JSON.
	in.from = vector.Origins{Source: c.b.Name, Seq: seq, Original: func(dst []byte, o sdk.Origin) ([]byte, error) {
		return p.AppendJSON(dst, int(o.Offset-c.base-p.First())), nil
	}}
	if c.lasts {
		in.from.Stored, in.from.Store = c.b.reread.original, c.b.store
	}
	if _, sparse := c.file.(format.Sparse); sparse && slices.Contains(c.b.Use, false) {
		in.from.Original = c.b.reread.original
	}
	d, rows := in.w.delta(c.b), &in.read
	for from, to := 0, 0; from < p.Rows(); from = to {
		to = from + min(c.r.piece, p.Rows()-from)
		rejects, err := p.Fill(rows, from, to)
		if err != nil {
			return err
		}
		first, before := c.base+p.First()+int64(from), d.in
		in.from.First, rows.From = first, &in.from
		d.in += int64(to - from)
		d.bytes += decodedBytes(rows)
		bad := in.rows[:0]
		for i := range rejects {
			rejects[i].Origin.Offset += c.base
			bad = append(bad, int32(rejects[i].Origin.Offset-first))
		}
		good := rows
		if in.rows = bad; len(bad) > 0 {
			good = new(vector.Batch).Keep(rows, vector.Without(nil, vector.Rows(rows.Len), bad), nil)
		}
		if err = in.rejectAll(&in.from, rejects); err == nil {
			err = in.Emit(good)
		}
		if err != nil {
			if p, ok := errors.AsType[*stepPanic](err); ok && p.offset >= 0 {
				p.record = before + p.offset - first + 1
			}
			return err
		}
	}
	return nil
}

// decodedBytes is about the size of the decoded columns.
func decodedBytes(b *vector.Batch) (n int64) {
	for _, v := range b.Cols {
		switch {
		case v == nil:
		case v.Deferred == nil || v.Kind != vector.Text:
			n += int64(8*b.Len + v.TextSize(nil))
		default:
			ends := v.Deferred.Ends
			n += int64(8*b.Len + int(ends[len(ends)-1]-ends[0])*b.Len/v.Deferred.Len())
		}
	}
	return n
}
