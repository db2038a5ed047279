package kafka

import (
	"context"
	"errors"
	"os"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/sdk/connector"
)

// producer is a sink's client, together with the topic's cached limits and schema. It is discarded after an error.
type producer struct {
	*session
	sessionCtx   context.Context // the session's context
	endpoint     parsedEndpoint
	limitsReadAt time.Time // when the topic's limits were last read
	schema       *encoder
	lastMarker   *marker // nil until the marker has been read
}

// newProducer returns a producer with the given transaction timeout. The caller must close it.
func newProducer(ctx context.Context, e connector.Endpoint, pub *connector.Publication, timeout time.Duration) (*producer, error) {
	if os.Getenv("GOGC") == "" {
		// Messages are short-lived, so the live heap is small. With the default GOGC, writing takes a sixth more CPU
		// time (make bench, connect/kafka-write).
		debug.SetGCPercent(400)
	}
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	if err := p.loadTopicLimits(ctx, e.Auth); err != nil {
		return nil, err
	}
	schema, err := p.newEncoder(ctx, e, false)
	if err == nil && schema.unregistered() { // wait for the run to succeed, so that a failed run registers no schema
		for i := 0; i < len(pub.Parts) && err == nil; i++ {
			err = pub.Parts[i].End(ctx)
		}
		if err == nil {
			schema, err = p.newEncoder(ctx, e, true)
		}
	}
	if err != nil {
		return nil, err
	}
	options := []kgo.Opt{
		kgo.ProducerBatchMaxBytes(int32(p.maxMessageBytes + batchOverhead)),
		kgo.DefaultProduceTopic(p.topic), kgo.RecordDeliveryTimeout(responseTimeout),
		kgo.MaxBufferedBytes(maxBufferedBytes), kgo.MaxBufferedRecords(maxBuffered),
	}
	if !pub.AtLeastOnce {
		options = append(options, kgo.TransactionalID(transactionalID(pub)), kgo.TransactionTimeout(timeout), kgo.MaxVersions(markerVersions(p.maxVersions)))
	}
	w := &producer{endpoint: p, limitsReadAt: time.Now(), schema: schema}
	w.session, w.sessionCtx, err = open(context.WithoutCancel(ctx), &w.endpoint, e.Auth, options...)
	return w, err
}

// limitsTTL is how long a producer caches its topic's limits. It is short so that the producer stops rejecting rows
// soon after a user raises a limit.
const limitsTTL = time.Minute

// limitsUnchanged reports whether the topic still has the limits that the producer was created with.
func (w *producer) limitsUnchanged(ctx context.Context, auth string) bool {
	if time.Since(w.limitsReadAt) < limitsTTL {
		return true
	}
	current := w.endpoint
	w.limitsReadAt = time.Now()
	err := current.loadTopicLimits(ctx, auth) // if the problem persists, the next producer reports it
	return err == nil && current.maxMessageBytes == w.endpoint.maxMessageBytes && current.compacted == w.endpoint.compacted
}

func (w *producer) publish(ctx context.Context, pub connector.Publication) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(w.sessionCtx, func() { cancel(context.Cause(w.sessionCtx)) })()
	if pub.AtLeastOnce {
		_, err = w.send(ctx, &w.endpoint, w.schema, pub, nil)
	} else {
		err = w.transact(ctx, pub)
	}
	return explain(w.sessionCtx, err, "write to topic %s", w.endpoint.topic)
}

func (w *producer) transact(ctx context.Context, pub connector.Publication) (err error) {
	if w.lastMarker == nil {
		w.lastMarker, err = w.loadMarker(ctx, w.endpoint.topic, transactionalID(&pub))
	} else {
		err = w.lastMarker.refresh(ctx)
	}
	if err != nil {
		return err
	}
	if done, err := w.lastMarker.isPublished(&pub); err != nil {
		return err
	} else if done {
		return forEachMessage(ctx, &w.endpoint, w.schema, pub, func(_, _ []byte, _ time.Time) error { return nil }) // only to report the rejected rows again
	}
	stale, err := w.staleKeys(ctx, pub)
	if err != nil {
		return err
	}
	if err := w.BeginTransaction(); err != nil {
		return err
	}
	sent, err := w.send(ctx, &w.endpoint, w.schema, pub, stale)
	if err == nil && sent > 0 {
		err = w.lastMarker.set(ctx, &pub)
	} else if err == nil && pub.Series != "" {
		err = w.lastMarker.skipEmpty(ctx, &pub)
	}
	if err != nil {
		return errors.Join(err, w.abort(ctx))
	}
	return w.EndTransaction(ctx, kgo.TryCommit)
}
