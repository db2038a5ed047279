package nats

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
)

// A work queue removes a message when it is acknowledged, and its consumers cannot start at a position. Each message
// still becomes exactly one row:
//
//   - A message is acknowledged only after a position that covers it has been committed.
//   - Every process creates a new consumer, which delivers all remaining messages in order. An existing consumer
//     would deliver new messages before those that the previous process left unacknowledged.
//   - A message at or before the position has been read already, so it is only acknowledged.
//   - Consumer names are never reused, so a process that should have exited cannot take its successor's messages.

func isQueue(info *jetstream.StreamInfo) bool {
	return info.Config.Retention == jetstream.WorkQueuePolicy
}

const (
	// maxUnacknowledged limits the messages that await a checkpoint. The source requests a checkpoint at half of it.
	maxUnacknowledged = 1 << 15
	// anyConsumerPrefix starts the consumer names of all pipelines.
	anyConsumerPrefix = "runink-"
	// codeConsumerNotUnique is the server's error code for overlapping consumers of a work queue.
	codeConsumerNotUnique = 10100
)

// consumerPrefix returns the start of the names of one source's consumers.
func consumerPrefix(id, block string) string {
	sum := sha256.Sum256([]byte(id + "/" + block))
	return fmt.Sprintf("%s%x-", anyConsumerPrefix, sum[:8])
}

// startQueue replaces the source's consumer of a work queue.
func (f *follower) startQueue(ctx context.Context, queues *workQueues) error {
	name := f.chunk.Split
	if f.feed.Temporary {
		return connector.Invalid("add --state DIR", "stream %s is a work queue, so reading removes its messages, but this run keeps no checkpoints", name)
	}
	if f.feed.From[name] == "" {
		f.position = position{floor: f.initialLastSeq}
	}
	otherPipeline, err := f.deleteConsumers(ctx, queues.prefix)
	if err != nil {
		return err
	}
	consumer := queues.prefix + rand.Text()[:10]
	f.consumer, err = f.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: consumer, FilterSubject: f.subject, AckPolicy: jetstream.AckExplicitPolicy,
		MaxAckPending: maxUnacknowledged, AckWait: consumerIdleTimeout, InactiveThreshold: consumerIdleTimeout,
	})
	if e, ok := errors.AsType[*jetstream.APIError](err); ok && e.ErrorCode == codeConsumerNotUnique {
		conflict := connector.Invalid("delete the other consumer, or read other subjects", "work queue %s already has a consumer for this subject", name)
		conflict.Permanent = !otherPipeline // the consumer of a run that was killed expires
		return conflict
	} else if err != nil {
		return err
	}
	f.queue = queues.add(name, consumer)
	f.chunk.Awaited = true // The previous process may have received the last commit without acting on it.
	return f.send(ctx)
}

// deleteConsumers deletes the consumers whose names start with prefix, and reports whether another source has one.
func (f *follower) deleteConsumers(ctx context.Context, prefix string) (otherPipeline bool, err error) {
	list := f.stream.ConsumerNames(ctx)
	for name := range list.Name() {
		if !strings.HasPrefix(name, prefix) {
			otherPipeline = otherPipeline || strings.HasPrefix(name, anyConsumerPrefix)
		} else if deleteErr := f.stream.DeleteConsumer(ctx, name); !errors.Is(deleteErr, jetstream.ErrConsumerNotFound) {
			err = errors.Join(err, deleteErr)
		}
	}
	return otherPipeline, errors.Join(err, list.Err())
}

// hold schedules a message's acknowledgement, and reports whether the pipeline has yet to read the message.
func (f *follower) hold(m jetstream.Msg, meta *jetstream.MsgMetadata) (isNew bool, err error) {
	isNew = meta.Sequence.Stream > f.seq
	if !isNew && meta.Timestamp.After(f.time) {
		return false, errRecreated(f.chunk.Split, f.seq)
	}
	f.chunk.Lag, f.hasUnsent = int64(meta.NumPending), true
	f.chunk.Awaited = f.chunk.Awaited || f.received%(maxUnacknowledged/2) == 0
	return isNew, f.queue.hold(meta.Sequence.Stream, m.Reply())
}

// sampleMessages limits the messages from which a work queue's columns are inferred. Each takes one request.
const sampleMessages = 1000

// peek writes a work queue's messages without consuming them.
func (p *parsedEndpoint) peek(ctx context.Context, s jetstream.Stream, seqs sequenceRange, sampling bool, w io.Writer) error {
	if !sampling {
		fmt.Fprintf(os.Stderr, "warning: the messages stay in work queue %s; only follow=true removes them\n", s.CachedInfo().Config.Name)
	}
	for n, seq := 0, seqs.from; !sampling || n < sampleMessages; n++ {
		m, err := s.GetMsg(ctx, seq, jetstream.WithGetMsgSubject(p.subject))
		if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && m.Sequence > seqs.to {
			return nil
		} else if err != nil {
			return err
		}
		if _, err := w.Write(p.appendLine(nil, m.Subject, m.Data)); err != nil {
			return err
		}
		seq = m.Sequence + 1
	}
	return nil
}
