package nats

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
)

// sequenceRange is an inclusive range of a stream's sequence numbers. It is empty if to is less than from.
type sequenceRange struct{ from, to uint64 }

// Splits implements connector.Source. The subject's current messages in each stream form one split.
func (*natsConnector) Splits(ctx context.Context, e connector.Endpoint) (splits []connector.Split, err error) {
	err = withServer(ctx, e, func(p *parsedEndpoint, js jetstream.JetStream) error {
		names, err := p.streams(ctx, js, nil)
		for _, name := range names {
			_, seqs, err := p.inspectStream(ctx, js, name)
			if err != nil {
				return err
			}
			splits = append(splits, splitOf(name, seqs))
		}
		return err
	})
	return splits, err
}

func splitOf(name string, seqs sequenceRange) connector.Split {
	return connector.Split{Name: name, Size: -1, Version: fmt.Sprintf("%d-%d", seqs.from, seqs.to)}
}

var _ connector.Continuer = (*natsConnector)(nil)

// Continue implements connector.Continuer, which lets a run resume where the previous run stopped. For each stream,
// the new position identifies the last message, of any subject, at the time the run started.
func (*natsConnector) Continue(ctx context.Context, e connector.Endpoint, from connector.Position) (splits []connector.Split, next connector.Position, err error) {
	err = withServer(ctx, e, func(p *parsedEndpoint, js jetstream.JetStream) error {
		positions, err := p.positionsOf(ctx, js, from)
		if err != nil {
			return err
		}
		names, err := p.streams(ctx, js, slices.Collect(maps.Keys(positions)))
		if err != nil {
			return err
		}
		for _, name := range names {
			var seqs sequenceRange
			if seqs, positions[name], err = p.rangeAfter(ctx, js, name, positions[name]); err != nil {
				return err
			}
			if seqs.from <= seqs.to {
				splits = append(splits, splitOf(name, seqs))
			}
		}
		text, err := json.Marshal(positions)
		next.At = string(text)
		return err
	})
	if err != nil {
		return nil, from, err
	}
	return splits, next, nil
}

// positionsOf returns the position of each stream. It also accepts the format of earlier releases, which holds the
// sequence number and timestamp of the first stream only.
func (p *parsedEndpoint) positionsOf(ctx context.Context, js jetstream.JetStream, from connector.Position) (map[string]string, error) {
	positions := map[string]string{}
	if from.At == "" {
		return positions, nil
	}
	if strings.HasPrefix(from.At, "{") {
		return positions, json.Unmarshal([]byte(from.At), &positions)
	}
	name, err := js.StreamNameBySubject(ctx, p.subject)
	return map[string]string{name: strings.TrimSpace(from.At + " " + from.Note)}, err
}

// rangeAfter returns the range of the subject's messages after the position from, which may be empty. It also
// returns the position after that range.
func (p *parsedEndpoint) rangeAfter(ctx context.Context, js jetstream.JetStream, name, from string) (seqs sequenceRange, next string, err error) {
	var pos position
	if from != "" {
		if _, pos, err = p.resume(ctx, js, name, from); err != nil {
			return seqs, "", err
		}
	}
	info, seqs, err := p.inspectStream(ctx, js, name)
	if err != nil {
		return seqs, "", err
	}
	if isQueue(info) {
		return seqs, "", connector.Invalid("use follow=true, which removes messages after their checkpoint", "resume=true cannot read stream %s, which is a work queue", name)
	}
	if from != "" {
		seqs.from = pos.seq + 1
	}
	pos = position{seq: info.State.LastSeq}
	if info.State.Msgs > 0 {
		pos.time = info.State.LastTime
	}
	return seqs, pos.String(), nil
}

// withServer opens a connection and calls use with it.
func withServer(ctx context.Context, e connector.Endpoint, use func(*parsedEndpoint, jetstream.JetStream) error) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	c, js, err := open(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer c.Close()
	return explain(use(&p, js), "inspect subject %s", p.subject)
}

// inspectStream returns a stream's state and the range that holds the subject's messages.
func (p *parsedEndpoint) inspectStream(ctx context.Context, js jetstream.JetStream, name string) (info *jetstream.StreamInfo, seqs sequenceRange, err error) {
	s, err := js.Stream(ctx, name)
	if err != nil {
		return nil, seqs, err
	}
	info = s.CachedInfo()
	seqs.from = max(info.State.FirstSeq, 1)
	m, err := s.GetLastMsgForSubject(ctx, p.subject)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return info, seqs, nil
	}
	if err != nil {
		return nil, seqs, err
	}
	if seqs.to = m.Sequence; seqs.to > info.State.LastSeq { // the message arrived after the stream's state was fetched
		info.State.LastSeq, info.State.LastTime = m.Sequence, m.Time
	}
	return info, seqs, nil
}

// Read implements connector.Source.
func (*natsConnector) Read(ctx context.Context, e connector.Endpoint, split connector.Split, w io.Writer) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	var seqs sequenceRange
	if _, err := fmt.Sscanf(split.Version, "%d-%d", &seqs.from, &seqs.to); err != nil {
		return fmt.Errorf("invalid split version %q: %w", split.Version, err)
	}
	if seqs.to < seqs.from {
		return nil
	}
	c, js, err := open(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer c.Close()
	out := bufio.NewWriterSize(w, 256<<10)
	if err := p.copyRange(ctx, js, split.Name, seqs, e.Follow, out); err != nil {
		return explain(err, "read subject %s", p.subject)
	}
	return out.Flush()
}

// copyRange writes the messages of a sequence range.
func (p *parsedEndpoint) copyRange(ctx context.Context, js jetstream.JetStream, name string, seqs sequenceRange, sampling bool, w io.Writer) error {
	s, err := js.Stream(ctx, name)
	if err != nil {
		return err
	}
	if isQueue(s.CachedInfo()) {
		return p.peek(ctx, s, seqs, sampling, w)
	}
	if first := s.CachedInfo().State.FirstSeq; first > seqs.from {
		return connector.Invalid("run the pipeline again, and set the stream's retention to be longer than a run takes", "the stream has deleted messages since the run started: it now starts at %d instead of %d", first, seqs.from)
	}
	consumer, err := js.OrderedConsumer(ctx, name, jetstream.OrderedConsumerConfig{
		FilterSubjects: []string{p.subject}, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: seqs.from,
	})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(readAhead(js))
	if err != nil {
		return err
	}
	defer messages.Stop()
	var line []byte
	for {
		m, err := messages.Next(jetstream.NextMaxWait(responseTimeout))
		if err != nil {
			return err
		}
		meta, err := m.Metadata()
		if err != nil {
			return err
		}
		if meta.Sequence.Stream > seqs.to {
			return nil
		}
		line = p.appendLine(line[:0], m.Subject(), m.Data())
		if _, err := w.Write(line); err != nil {
			return err
		}
		if meta.Sequence.Stream == seqs.to || meta.NumPending == 0 {
			return nil
		}
	}
}

// readAhead returns the number of bytes that a consumer requests at a time. It must exceed the maximum message size,
// because a larger message would never be delivered.
func readAhead(js jetstream.JetStream) jetstream.PullMaxBytes {
	return jetstream.PullMaxBytes(max(4<<20, 2*int(js.Conn().MaxPayload())))
}
