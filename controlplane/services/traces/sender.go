package traces

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

const (
	// sendEvery collects the records of many runs into one request and one Raft entry.
	sendEvery    = time.Second
	longestPause = 30 * time.Second
)

// Lead implements service.Leader: it sends the queue.
func (s *server) Lead(ctx context.Context) error {
	defer s.problem.Store(nil)
	d := &sender{host: s.host}
	defer d.close()
	for pause := sendEvery; ; {
		var asked time.Duration
		if err := d.drain(ctx); err == nil {
			s.problem.Store(nil)
			pause = sendEvery
		} else {
			if s.problem.Swap(&err) == nil && ctx.Err() == nil {
				s.host.Log.Warn("traces are not delivered and stay queued", "err", err)
			}
			pause = min(2*pause, longestPause)
			if r, ok := errors.AsType[*service.Refusal](err); ok {
				asked = r.RetryAfter
			}
		}
		select {
		case <-time.After(max(pause, asked)):
		case <-s.changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// sender delivers the queue during one leadership.
type sender struct {
	host     *service.Host
	exporter *exporter
	revision uint64 // of the exporter's receiver
}

func (d *sender) close() {
	if d.exporter != nil {
		d.exporter.close()
	}
}

// drain sends all queued records.
func (d *sender) drain(ctx context.Context) error {
	for {
		v, err := d.host.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		batch, more, err := oldest(v)
		if err != nil || len(batch) == 0 {
			return err
		}
		if err := d.connect(v); err != nil {
			return err
		}
		if err := d.deliver(ctx, batch); err != nil || !more {
			return err
		}
	}
}

// connect makes an exporter for the present receiver, unless the sender has one.
func (d *sender) connect(v barn.View) error {
	revision := secrets.OwnRevision(v, receiverPath)
	if d.exporter != nil && revision == d.revision {
		return nil
	}
	r, err := readReceiver(d.host.Secrets, v)
	if err != nil {
		return err
	}
	d.close()
	d.exporter, err = newExporter(v, r)
	d.revision = revision
	return err
}

// deliver sends a batch and removes it from the queue. If the receiver refuses the content, the batch is halved until
// the record at fault is found, so that one record cannot block the queue.
func (d *sender) deliver(ctx context.Context, batch []queued) (err error) {
	var spans []*tracepb.Span
	var done sent
	for i := range batch {
		some, err := spansOf(&batch[i].Measured)
		if err != nil {
			return err
		}
		spans, done.Keys = append(spans, some...), append(done.Keys, batch[i].key)
	}
	done.Why, err = d.exporter.export(ctx, spans)
	r, refused := errors.AsType[*service.Refusal](err)
	switch half := len(batch) / 2; {
	case err == nil:
	case !refused || !r.OfContent():
		return err
	case half > 0:
		if err := d.deliver(ctx, batch[:half]); err != nil {
			return err
		}
		return d.deliver(ctx, batch[half:])
	default:
		// A misconfigured proxy answers 400 to everything. That must not empty the queue.
		if err := d.exporter.test(ctx); err != nil {
			return err
		}
		done.Dropped, done.Why = true, r.Error()
	}
	payload, err := json.Marshal(done)
	if err != nil {
		return errs.E(errs.Internal, "encode "+cmdSent, "%w", err)
	}
	_, err = d.host.Barn.Propose(ctx, barn.Command{Kind: cmdSent, Version: 1, Payload: payload, Principal: "system:traces", Time: time.Now(), Essential: true})
	return err
}
