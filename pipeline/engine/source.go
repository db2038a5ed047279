package engine

import (
	"context"
	"errors"
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// openSource sets up the reading of a source.
func (r *Run) openSource(b *block) (err error) {
	cfg := files.InputConfig{
		Slice: r.g.Slice, Block: b.Block, Source: r.job.Inputs[b.Name], Format: r.job.Program.format(b.Format),
		Env: r.job.Env, Workers: r.job.Workers, Scratch: r.job.Scratch,
		Note: r.job.Note, ShownWarnings: r.job.ShownWarnings[b.Name], Names: &r.names, Layouts: &r.layouts, Footers: r.job.Footers,
	}
	if t := r.task; t != nil {
		cfg.Forward = t.addFileNotes
	}
	b.verbatimSink = r.verbatimSink(b)
	if b.verbatimSink != nil {
		cfg.CopyTo = b.verbatimSink.Block.Block
	}
	if b.input, err = files.NewInput(cfg); err != nil {
		return err
	}
	if b.input.IsColumnar() && !b.IsStreaming() && (b.isForeign || b.rowCache != nil || slices.ContainsFunc(b.out, func(e *edge) bool { return e.NeedsOriginal })) {
		b.input.KeepRecords(func(store *files.Rereader) int { return r.exchange.AddStore(store) })
	}
	return nil
}

// sourceReader is the chunkReader of a bounded source.
type sourceReader struct {
	b    *block
	from *files.SourceReader
}

func (s *sourceReader) next(ctx context.Context) (chunk, error) {
	c, err := s.from.Next(ctx)
	return chunk{source: c}, err
}

func (s *sourceReader) load(w *worker, c chunk) (err error) {
	defer func() { err = errors.Join(err, c.source.Release()) }()
	return w.loadSource(s.b, &c)
}

func (s *sourceReader) close() error { return s.from.Close() }

// loadSource decodes a chunk of source b and pushes its rows through the stage.
func (w *worker) loadSource(b *block, c *chunk) error {
	if c.source.Text != nil {
		return w.loadText(b, &c.source, c.seq)
	}
	return w.loadColumns(b, &c.source, c.seq)
}

// loadText loads a chunk of text, in batches that limit how much memory the steps hold.
func (w *worker) loadText(b *block, c *files.Chunk, seq uint64) error {
	in := w.instance(b)
	if in.decoderOwner != c.Text {
		in.decoder, in.decoderOwner = c.Text.NewDecoder(), c.Text
	}
	dec, d := in.decoder, w.delta(b)
	dec.Origins.Source, dec.Origins.Seq, dec.Origins.Lines = b.Name, seq, c.LineAt
	copier := verbatimCopier{sink: b.verbatimSink, match: c.Text.Verbatim()}
	for data, base := c.Records(), c.Base; len(data) > 0 && !w.hasEnough(); {
		n, err := copier.next(w, b, data)
		if err != nil {
			return err
		}
		data, base = data[n:], base+int64(n)
		if len(data) == 0 {
			break
		}
		n = dec.Decode(data, base, copier.decodeLimit(w.r.batchRows))
		rowsBefore := d.in
		d.in += int64(dec.Rows.Len + len(dec.Rejects))
		d.bytes += int64(n)
		if err = in.rejectAll(&dec.Origins, dec.Rejects); err == nil {
			err = in.Emit(&dec.Rows)
		}
		if err != nil {
			if p, ok := errors.AsType[*stepPanic](err); ok && p.offset >= 0 {
				p.record = rowsBefore + recordAt(dec, p.offset)
			}
			return err
		}
		data, base = data[n:], base+int64(n)
	}
	c.Discard()
	return nil
}

// recordAt returns the 1-based index, within the decoded batch, of the record at offset.
func recordAt(dec *records.Decoder, offset int64) int64 {
	n := int64(1)
	for _, o := range dec.Origins.List {
		if o.Offset < offset {
			n++
		}
	}
	for _, r := range dec.Rejects {
		if r.Origin.Offset < offset {
			n++
		}
	}
	return n
}

// loadColumns loads the parts of a columnar file.
func (w *worker) loadColumns(b *block, c *files.Chunk, seq uint64) (err error) {
	for _, group := range c.Skipped {
		w.countSkipped(b, group)
	}
	for _, p := range c.Parts {
		if err == nil && !w.hasEnough() {
			err = w.instance(b).loadPart(c, p, seq)
		}
		p.Close()
	}
	return err
}

// loadPart pushes the rows of a part through the stage, in batches that limit how much memory the steps hold.
func (in *blockInstance) loadPart(c *files.Chunk, p format.ColumnPart, seq uint64) (err error) {
	defer in.recoverFetch(c.Base, &err)
	in.origins = c.Columns.Origins(p, seq)
	d, rows := in.w.delta(in.b), &in.readBatch
	for from, to := 0, 0; from < p.Rows() && !in.w.hasEnough(); from = to {
		to = from + min(in.w.r.batchRows, p.Rows()-from)
		rejects, err := p.Fill(rows, from, to)
		if err != nil {
			return err
		}
		firstOffset, rowsBefore := c.Base+p.StartRow()+int64(from), d.in
		in.origins.First, rows.From = firstOffset, &in.origins
		liveRows := vector.Rows(to - from)
		if deleted := c.Columns.Deleted(); len(deleted) > 0 {
			first := p.StartRow() + int64(from)
			liveRows = slicesx.Without(liveRows, func(row int32) bool { return deleted.Has(first + int64(row)) })
			rejects = slices.DeleteFunc(rejects, func(r sdk.Reject) bool { return deleted.Has(r.Origin.Offset) })
		}
		if len(liveRows) == 0 {
			continue
		}
		d.in += int64(len(liveRows))
		rejectedRows := in.rows[:0]
		for i := range rejects {
			rejects[i].Origin.Offset += c.Base
			rejectedRows = append(rejectedRows, int32(rejects[i].Origin.Offset-firstOffset))
		}
		validRows := rows
		in.rows = rejectedRows
		if len(rejectedRows) > 0 || len(liveRows) < rows.Len {
			validRows = new(vector.Batch).Keep(rows, vector.Without(nil, liveRows, rejectedRows), nil)
		}
		if err = in.rejectAll(&in.origins, rejects); err == nil {
			err = in.Emit(validRows)
		}
		d.bytes += decodedBytes(rows)
		if err != nil {
			if p, ok := errors.AsType[*stepPanic](err); ok && p.offset >= 0 {
				p.record = rowsBefore + p.offset - firstOffset + 1
			}
			return err
		}
	}
	return nil
}

// recoverFetch turns the failure to read a deferred column into an error of the source. base is the offset of the
// file's first row.
func (in *blockInstance) recoverFetch(base int64, err *error) {
	switch v := recover().(type) {
	case nil:
	case *vector.FetchError:
		in.w.enter(in.b)
		*err = v.Err
		if late, ok := errors.AsType[*format.LateReject](v.Err); ok {
			late.Reject.Origin.Offset += base
			*err = in.w.r.rejectError(in.b, &in.origins, &late.Reject, !in.w.r.job.RedactErrors)
		}
	default:
		panic(v)
	}
}

// decodedBytes returns the approximate size of the decoded columns.
func decodedBytes(b *vector.Batch) (n int64) {
	for _, v := range b.Cols {
		switch {
		case v == nil:
		case v.Deferred != nil && v.Kind == vector.Text && len(v.Deferred.Words) > 0:
			sample := vector.Vector{Kind: vector.Text, N: v.Deferred.Words[:min(b.Len, v.Deferred.Len())]}
			n += int64(8*b.Len + sample.TextSize(nil)*b.Len/sample.Len())
		case v.Deferred == nil || v.Deferred.Offsets == nil:
			n += int64(8*b.Len + v.TextSize(nil))
		default:
			ends := v.Deferred.Offsets
			n += int64(8*b.Len + int(ends[len(ends)-1]-ends[0])*b.Len/v.Deferred.Len())
		}
	}
	return n
}
