package nats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// Stream implements connector.Streamer. Each JetStream stream that stores the subject is a split.
func (*natsConnector) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	if feed.Copy > 0 {
		return feed.Idle(ctx)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	c, js, err := open(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDisconnectErrHandler(func(_ *nats.Conn, err error) {
		fail(fmt.Errorf("the connection was lost: %w", cmp.Or(err, nats.ErrConnectionClosed)))
	})
	var followers sync.WaitGroup
	queues := &workQueues{js: js, prefix: consumerPrefix(feed.ID, e.Block), byStream: map[string]*workQueue{}}
	followers.Go(func() { fail(queues.acknowledge(ctx, feed.Committed)) })
	fail(p.watch(ctx, js, feed, func(name string) {
		followers.Go(func() {
			f := &follower{parsedEndpoint: &p, js: js, feed: feed, chunk: connector.Piece{Split: name}}
			err := f.start(ctx, queues)
			if err == nil {
				err = f.follow(ctx, fail)
			}
			fail(err)
		})
	}))
	followers.Wait()
	queues.close(ctx, feed.Committed)
	return explain(context.Cause(ctx), "follow subject %s", p.subject)
}

// watchInterval is how often a source checks for new streams.
const watchInterval = 2 * time.Second

// watch announces the subject's streams and calls follow for each new stream, until an error occurs.
func (p *parsedEndpoint) watch(ctx context.Context, js jetstream.JetStream, feed *connector.Feed, follow func(name string)) error {
	var known []string
	for {
		names, err := p.streams(ctx, js, slices.AppendSeq(slices.Clone(known), maps.Keys(feed.From)))
		if err == nil && len(names) > len(known) {
			err = feed.Splits(names)
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			if !slices.Contains(known, name) {
				follow(name)
			}
		}
		known = names
		if retry.Sleep(ctx, watchInterval) != nil {
			return context.Cause(ctx)
		}
	}
}

// follower sends a subject's messages from one stream. It does not use an ordered consumer. An ordered consumer
// recreates itself after a failure, and silently skips any messages that were deleted in the meantime.
type follower struct {
	*parsedEndpoint
	js       jetstream.JetStream
	feed     *connector.Feed
	stream   jetstream.Stream
	consumer jetstream.Consumer
	queue    *workQueue // nil unless the stream is a work queue

	position
	received  uint64 // messages received from the consumer
	delivered uint64 // messages that the consumer had delivered when it was last queried
	total     uint64 // messages delivered or pending as of countedAt
	countedAt time.Time

	chunk        connector.Piece
	hasUnsent    bool    // messages were received since the last chunk was sent
	seqBeforeGap *uint64 // the sequence number before the first gap in the current chunk

	initialLastSeq uint64 // the stream's last sequence number at startup, if there was no stored position; messages deleted before then do not count as lost
	hasNewGap      bool   // the current chunk has a gap after initialLastSeq
	warned         bool   // the warning about deleted messages has been printed
}

// consumerIdleTimeout is how long the server keeps an inactive consumer.
const consumerIdleTimeout = time.Minute

// start determines the position to resume from, and creates a consumer that starts there.
func (f *follower) start(ctx context.Context, queues *workQueues) (err error) {
	name := f.chunk.Split
	if from := f.feed.From[name]; from != "" {
		f.stream, f.position, err = f.resume(ctx, f.js, name, from)
	} else if f.stream, err = f.js.Stream(ctx, name); err == nil {
		f.seq = max(f.stream.CachedInfo().State.FirstSeq, 1) - 1
		f.initialLastSeq = f.stream.CachedInfo().State.LastSeq
	}
	if err != nil {
		return err
	}
	if isQueue(f.stream.CachedInfo()) {
		return f.startQueue(ctx, queues)
	}
	f.consumer, err = f.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		FilterSubject: f.subject, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: f.seq + 1,
		AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, Replicas: 1, InactiveThreshold: consumerIdleTimeout,
	})
	return err
}

// linger is how long an incomplete chunk is held back if the server has reported that more messages are pending.
const linger = 2 * time.Millisecond

func (f *follower) follow(ctx context.Context, fail context.CancelCauseFunc) error {
	messages := make(chan jetstream.Msg, 64)
	consuming, err := f.consumer.Consume(func(m jetstream.Msg) {
		select {
		case messages <- m:
		case <-ctx.Done():
		}
	}, readAhead(f.js), jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { fail(err) }))
	if err != nil {
		return err
	}
	defer consuming.Stop()
	idle := time.NewTimer(0)
	defer idle.Stop()
	for err == nil {
		select {
		case m := <-messages:
			err = f.add(m)
			if err == nil && (len(f.chunk.Data) >= connector.PieceSize || f.chunk.Lag == 0 && len(messages) == 0) {
				err = f.send(ctx)
			}
		case <-idle.C:
			if f.hasUnsent {
				err = f.send(ctx)
			} else if len(messages) == 0 {
				err = f.reportEnd(ctx)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if f.hasUnsent {
			idle.Reset(linger)
		} else {
			idle.Reset(connector.AtEndEvery)
		}
	}
	return err
}

var errDropped = errors.New("a message was lost between the server and this reader")

// add adds a message to the current chunk.
func (f *follower) add(m jetstream.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}
	f.received++
	if meta.Sequence.Consumer != f.received {
		return errDropped
	}
	if f.queue != nil {
		if isNew, err := f.hold(m, meta); !isNew || err != nil {
			return err
		}
	}
	if meta.Sequence.Stream > f.seq+1 && f.seqBeforeGap == nil {
		f.seqBeforeGap = new(f.seq)
	}
	f.hasNewGap = f.hasNewGap || meta.Sequence.Stream > max(f.seq, f.initialLastSeq)+1
	f.chunk.Data = f.appendLine(f.chunk.Data, m.Subject(), m.Data())
	f.seq, f.time, f.chunk.Lag, f.hasUnsent = meta.Sequence.Stream, meta.Timestamp, int64(meta.NumPending), true
	return nil
}

// send sends the current chunk to the feed. If the chunk has a gap in its sequence numbers, the missing messages
// either belong to other subjects or were deleted before they were read. To detect deletion, send checks whether the
// stream now starts after the beginning of the gap.
func (f *follower) send(ctx context.Context) error {
	if f.seqBeforeGap != nil {
		info, err := f.stream.Info(ctx)
		if err != nil {
			return err
		}
		if err := f.checkRetained(max(*f.seqBeforeGap, f.floor), info); err != nil {
			return err
		}
		if f.hasNewGap {
			f.warnAboutDeleted(info)
		}
	}
	if !f.chunk.AtEnd && time.Since(f.countedAt) > time.Second { // Ask the server for the current lag. The lag in a prefetched message dates from its delivery and may be stale.
		info, err := f.consumer.Info(ctx)
		if err != nil {
			return err
		}
		f.total, f.countedAt = info.Delivered.Consumer+info.NumPending, time.Now()
	}
	if !f.chunk.AtEnd {
		f.chunk.Lag = max(f.chunk.Lag, int64(f.total)-int64(f.received))
	}
	f.chunk.Position = f.position.String()
	err := f.feed.Send(f.chunk)
	f.chunk, f.hasUnsent, f.seqBeforeGap, f.hasNewGap = connector.Piece{Split: f.chunk.Split, Data: f.chunk.Data[:0]}, false, nil, false
	return err
}

// reportEnd tells the feed that the reader has caught up, if the server confirms that no messages are pending. The
// position then advances past the messages of other subjects, so that their later deletion is not mistaken for data
// loss.
func (f *follower) reportEnd(ctx context.Context) error {
	if f.received < f.delivered {
		return errDropped
	}
	info, seqs, err := f.inspectStream(ctx, f.js, f.chunk.Split)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return errors.New("the stream no longer exists") // The next attempt reports the possible message loss.
	} else if err != nil {
		return err
	}
	consumer, err := f.consumer.Info(ctx) // fails if the stream was recreated
	if err != nil {
		return err
	}
	f.delivered = consumer.Delivered.Consumer
	if seqs.to > f.seq || consumer.NumPending > 0 || f.received < f.delivered || lagsBehindOrigin(info) {
		return nil
	}
	if err := f.checkRetained(max(f.seq, f.floor), info); err != nil {
		return err
	}
	if info.State.LastSeq > max(f.seq, f.initialLastSeq) {
		f.warnAboutDeleted(info)
	}
	if info.State.LastSeq > f.seq && f.queue == nil { // A queue's position covers only messages that were received, because it decides which are removed.
		f.seq, f.time = info.State.LastSeq, info.State.LastTime
	}
	f.chunk.AtEnd = true
	return f.send(ctx)
}
