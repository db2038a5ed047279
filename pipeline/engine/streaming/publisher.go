package streaming

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/sdk/connector"
)

// Target is a sink of a streaming run. It receives deliveries one at a time, all in the same reused file.
type Target interface {
	// Deliver publishes one delivery, and may be called again with the same delivery. It returns the same results as
	// local.Connectors.Publish.
	Deliver(ctx context.Context, d *Delivery) ([]connector.Refused, error)
	Close() error
}

// GroupTarget is a Target that can also publish the other sinks of its group (see plan.Plan.SinkGroup).
type GroupTarget interface {
	Target
	// DeliverGroup is like Deliver, but publishes all deliveries atomically, and returns the rejected rows of each.
	DeliverGroup(ctx context.Context, group []*Delivery) ([][]connector.Refused, error)
}

// anyFileTarget marks a Target that accepts each delivery in a different file.
type anyFileTarget interface{ TakesAnyFile() }

// Delivery is a batch of rows for a Target. ID, Series, Number, AtLeastOnce and Replaces are as in connector.Publication.
type Delivery struct {
	files.PartFile
	Sink        *plan.Block
	URI         string
	ID, Series  string
	Number      uint64
	AtLeastOnce bool
	Replaces    bool
	Offset      int64 // as in checkpoint.Publication
}

// Publisher delivers the rows of one output of a streaming run to its Target, and retries while the Target is
// unavailable.
//
// Three rules make publication exactly-once:
//
//   - The coordinator requests publication only for parts of committed checkpoints, and in sequence. Rows from a
//     failed attempt are therefore never published.
//   - The publisher sends its receipt only after the delivery, so a crash can repeat a delivery but cannot lose it.
//   - A repeated delivery has the same series, number and offset, which lets the Target skip or overwrite it.
//
// At-least-once sinks bypass this protocol (see Stream.Direct).
type Publisher struct {
	*Stream
	Plan   *plan.Plan
	Block  *plan.Block
	URI    string
	Target Target
	Seal   func() (*seal.RowSealer, error) // as in engine.Job
	Log    *slog.Logger
	// Others holds the other sinks of the group that Block leads. Run publishes them too, through Target, which must
	// be a GroupTarget.
	Others []*Publisher

	file           *os.File
	lastPublished  uint64
	held           error // why the sink has refused the publication of heldCheckpoint
	heldCheckpoint uint64
}

// Run performs the publications that the coordinator requests, until the run has finished.
func (p *Publisher) Run(ctx context.Context) error {
	for {
		select {
		case order := <-p.Link.Orders():
			if order.Publish == nil && order.Finished {
				return nil
			}
			if order.Publish == nil || order.Publish.Number == p.lastPublished {
				continue
			}
			if err := p.publishOrHold(ctx, order.Publish, order.MayRefuse); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// publishOrHold holds the failure if the sink refuses a row of a changing table; see rejected.go. It returns the failure
// if the sink refuses the reopened publication too.
func (p *Publisher) publishOrHold(ctx context.Context, next *checkpoint.Publication, mayRefuse bool) error {
	if p.held != nil && next.Checkpoint == p.heldCheckpoint {
		if mayRefuse {
			return nil
		}
		return p.held
	}
	err := p.publish(ctx, next)
	if err == nil {
		if p.held != nil {
			p.Log.Info(releaseNotice)
			p.Link.Problem("")
		}
		p.lastPublished, p.held = next.Number, nil
		return nil
	}
	var sinks []string
	for _, member := range next.BySink() {
		sinks = append(sinks, member.Sink())
	}
	err = &operator.BlockError{Block: sinks[0], Err: errs.Wrap("publish "+strings.Join(sinks, ", ")+" to "+p.URI, err)}
	if !errors.Is(err, connector.ErrCorrectable) || !slices.ContainsFunc(p.Plan.Blocks, func(b plan.Block) bool { return b.Flow != nil && b.Flow.Changes != nil }) {
		return err
	}
	if p.held != nil || !mayRefuse {
		return withCorrectionHint(err)
	}
	p.held, p.heldCheckpoint = withCorrectionHint(err), next.Checkpoint
	p.Log.Warn(holdWarning, "error", err)
	p.Link.Problem(holdWarning + ": " + err.Error())
	p.Link.Status(&checkpoint.Status{Refused: next.Checkpoint})
	return nil
}

// Close closes the Target and the Others.
func (p *Publisher) Close() error {
	err := p.Target.Close()
	if p.file != nil {
		err = errors.Join(err, p.file.Close())
	}
	for _, other := range p.Others {
		err = errors.Join(err, other.Close())
	}
	return err
}

func (p *Publisher) emptyFile(ctx context.Context) (_ *os.File, err error) {
	if p.file == nil {
		p.file, err = p.Store.Create(ctx)
		return p.file, err
	}
	_, err = p.file.Seek(0, io.SeekStart)
	if err = errors.Join(err, p.file.Truncate(0)); err != nil {
		return nil, files.WrapError("publish output", err)
	}
	return p.file, nil
}

func (p *Publisher) publish(ctx context.Context, publication *checkpoint.Publication) (err error) {
	var group []*Delivery
	for _, member := range publication.BySink() {
		owner := p.publisherOf(member.Sink())
		var d *Delivery
		if d, err = owner.prepare(ctx, &member); err != nil {
			return err
		}
		if d.File != owner.file {
			defer func() { err = errs.Join(err, d.File.Close()) }()
		}
		group = append(group, d)
	}
	refused, err := p.deliver(ctx, group...)
	if err == nil {
		err = fault.Hit("slice.published")
	}
	receipts := make([]checkpoint.Receipt, len(group))
	for i := 0; i < len(group) && err == nil; i++ {
		receipts[i], err = p.receipt(ctx, group[i], refused[i])
	}
	if err != nil {
		return err
	}
	if len(publication.Members) == 0 {
		p.Link.Receipt(&receipts[0])
	} else {
		p.Link.Receipt(&checkpoint.Receipt{Number: publication.Number, Members: receipts})
	}
	return nil
}

func (p *Publisher) publisherOf(sink string) *Publisher {
	if i := slices.IndexFunc(p.Others, func(o *Publisher) bool { return o.Block.Name == sink }); i >= 0 {
		return p.Others[i]
	}
	return p
}

// prepare returns the delivery for a publication of the publisher's own sink.
func (p *Publisher) prepare(ctx context.Context, publication *checkpoint.Publication) (d *Delivery, err error) {
	d = &Delivery{Sink: p.Block, URI: p.URI, Series: p.Start.ID + "/" + p.Block.Name, Number: publication.Number, Offset: publication.Offset}
	d.Replaces = publication.Replaces()
	if d.PartFile, err = p.assembleParts(ctx, publication.Parts); err != nil {
		return nil, err
	}
	if p.Block.Flow != nil && p.Block.Flow.Numbered {
		d.URI = plan.NumberedURI(p.URI, p.Start.ID, publication.Checkpoint)
	}
	contents := sha256.New() // Part of the ID, because a cluster restored from a backup reuses numbers for different rows.
	for _, part := range publication.Parts {
		fmt.Fprintln(contents, part.Digest)
	}
	d.ID = fmt.Sprintf("%s/%d/%.6x", d.Series, d.Number, contents.Sum(nil))
	return d, nil
}

// receipt returns the receipt for a delivery, and stores its rejected rows as dead letters.
func (p *Publisher) receipt(ctx context.Context, d *Delivery, rows []connector.Refused) (r checkpoint.Receipt, err error) {
	refused := p.refusal(d, rows)
	c := refused.Count()
	r = checkpoint.Receipt{Block: d.Sink.Name, Number: d.Number}
	r.Refused = checkpoint.Count{Out: -int64(len(rows)), Rejected: c.Rejected, TopReason: c.TopReason, TopReasonRows: c.TopReasonRows}
	if len(rows) > 0 && d.Sink.DLQ != "" {
		r.DeadLetters, err = p.storeDeadLetters(ctx, refused)
	}
	return r, err
}

func (p *Publisher) refusal(d *Delivery, rows []connector.Refused) *files.Refusal {
	return &files.Refusal{Plan: p.Plan, Sink: d.Sink, Parts: []files.PartFile{d.PartFile}, Rows: rows}
}

// assembleParts concatenates parts in the publisher's file. If there is only one part and the Target accepts any
// file, it returns the stored part without copying it.
func (p *Publisher) assembleParts(ctx context.Context, parts []checkpoint.Part) (rows files.PartFile, err error) {
	// An empty part may lack the types that a format takes from the values.
	if filled := slicesx.Without(parts, func(x checkpoint.Part) bool { return x.Rows == 0 }); len(filled) > 0 {
		parts = filled
	}
	rows.Header = parts[0].Header
	if _, ok := p.Target.(anyFileTarget); ok && len(parts) == 1 {
		rows.Rows, rows.Size = parts[0].Rows, parts[0].Size
		rows.File, err = p.Store.Open(ctx, parts[0].Blob)
		return rows, err
	}
	rows.File, err = p.emptyFile(ctx)
	for i := 0; i < len(parts) && err == nil; i++ {
		err = p.appendPart(ctx, &rows, parts[i])
	}
	return rows, err
}

func (p *Publisher) appendPart(ctx context.Context, d *files.PartFile, part checkpoint.Part) error {
	f, err := p.Store.Open(ctx, part.Blob)
	if err != nil {
		return err
	}
	skip := min(part.Header, d.Size)
	n, err := io.Copy(d.File, io.NewSectionReader(f, skip, part.Size-skip))
	d.Rows, d.Size = d.Rows+part.Rows, d.Size+n
	if err = errors.Join(err, f.Close()); err != nil {
		return files.WrapError("publish output", err)
	}
	return nil
}

// deliverDirect delivers the part that was written to the publisher's file, without waiting for a checkpoint.
func (p *Publisher) deliverDirect(ctx context.Context, part files.Part) (*files.Refusal, error) {
	rows := files.PartFile{File: p.file, Rows: part.Rows, Size: part.Bytes, Header: part.Header}
	d := &Delivery{PartFile: rows, Sink: p.Block, URI: p.URI, ID: rand.Text(), AtLeastOnce: true}
	refused, err := p.deliver(ctx, d)
	if err != nil {
		return nil, err
	}
	return p.refusal(d, refused[0]), nil
}

// deliver retries while the Target is unavailable, and returns the rejected rows of each delivery.
func (p *Publisher) deliver(ctx context.Context, group ...*Delivery) ([][]connector.Refused, error) {
	lastProblem := ""
	retry := &retrier{report: func(problem string) {
		if problem != "" && problem != lastProblem {
			p.Log.Warn("cannot write to sink; retrying", "sink", p.Block.Name, "error", problem)
		}
		lastProblem = problem
		if problem != "" {
			problem = "sink " + p.Block.Name + ": " + problem
		}
		p.Link.Problem(problem)
	}}
	for {
		refused, err := p.deliverOnce(ctx, group)
		if err == nil {
			retry.reset()
			return refused, nil
		}
		if err := retry.wait(ctx, p.Stream, err); err != nil {
			return nil, err
		}
	}
}

func (p *Publisher) deliverOnce(ctx context.Context, group []*Delivery) ([][]connector.Refused, error) {
	for _, d := range group {
		if _, err := d.File.Seek(0, io.SeekStart); err != nil {
			return nil, files.WrapError("publish output", err)
		}
	}
	if len(p.Others) == 0 {
		refused, err := p.Target.Deliver(ctx, group[0])
		return [][]connector.Refused{refused}, err
	}
	target, ok := p.Target.(GroupTarget)
	if !ok {
		return nil, errs.E(errs.Internal, "", "the sinks cannot share a transaction")
	}
	return target.DeliverGroup(ctx, group)
}

func (p *Publisher) writeDeadLetters(refused *files.Refusal, w io.Writer) (c checkpoint.Count, err error) {
	var sealer *seal.RowSealer
	if p.Seal != nil {
		if sealer, err = p.Seal(); err != nil {
			return c, err
		}
	}
	return refused.Write(w, sealer)
}

func (p *Publisher) storeDeadLetters(ctx context.Context, refused *files.Refusal) (*checkpoint.Part, error) {
	w := &blobWriter{ctx: ctx, store: p.Store}
	c, err := p.writeDeadLetters(refused, w)
	blob := w.finish()
	if blob.file == nil {
		return nil, err
	}
	if err == nil {
		err = p.Store.Put(ctx, blob.file, blob.Blob)
	}
	return &checkpoint.Part{Block: refused.Sink.DLQ, Blob: blob.Blob, Rows: c.Out}, errors.Join(err, blob.file.Close())
}
