package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
)

// extract is a part of a stream: the messages from one sequence number to another one. An empty one ends before
// it begins.
type extract struct{ from, to uint64 }

// Splits implements connector.Source: what the stream has of the subject now is one split.
func (s *stream) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	info, x, err := s.extent(ctx, e)
	if err != nil {
		return nil, err
	}
	return []connector.Split{splitOf(info.Config.Name, x)}, nil
}

func splitOf(name string, x extract) connector.Split {
	return connector.Split{Name: name, Size: -1, Version: fmt.Sprintf("%d-%d", x.from, x.to)}
}

var _ connector.Continuer = (*stream)(nil)

// Continue implements connector.Continuer. A position is the last message of the stream, of any subject, when a run began. Its
// note is the time of that message.
func (s *stream) Continue(ctx context.Context, e connector.Endpoint, from connector.Position) ([]connector.Split, connector.Position, error) {
	info, x, err := s.extent(ctx, e)
	if err != nil {
		return nil, from, err
	}
	if from.At != "" {
		read, err := lastRead(from, info)
		if err != nil {
			return nil, from, err
		}
		if err := kept(read, info); err != nil {
			return nil, from, err
		}
		x.from = read + 1
	}
	next := connector.Position{At: strconv.FormatUint(info.State.LastSeq, 10)}
	if info.State.Msgs > 0 {
		next.Note = info.State.LastTime.UTC().Format(time.RFC3339Nano)
	}
	if x.from > x.to {
		return nil, next, nil
	}
	return []connector.Split{splitOf(info.Config.Name, x)}, next, nil
}

// kept returns an error if the stream begins later than behind the message that was read last.
func kept(read uint64, info *jetstream.StreamInfo) error {
	if read+1 >= info.State.FirstSeq {
		return nil
	}
	return connector.Invalid("run the pipeline once with --reread to go on with what is left",
		"the stream begins at message %d, and the pipeline has read to %d: it may have deleted some that no run has read", info.State.FirstSeq, read)
}

// lastRead returns the number of a position, unless it belongs to an earlier stream of the same name. Streams have no ids, and
// one that was restored from a backup is new as well, so the times of the messages decide.
func lastRead(p connector.Position, info *jetstream.StreamInfo) (uint64, error) {
	read, err := strconv.ParseUint(p.At, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read the position: %w", err)
	}
	anew := read > info.State.LastSeq
	if p.Note != "" && info.State.Msgs > 0 && info.State.FirstSeq <= read {
		then, err := time.Parse(time.RFC3339Nano, p.Note)
		if err != nil {
			return 0, fmt.Errorf("read the note of the position: %w", err)
		}
		anew = anew || info.Created.After(then) && info.State.FirstTime.After(then)
	}
	if anew {
		return 0, connector.Invalid("run the pipeline once with --reread", "stream %s was made anew since earlier runs have read it up to message %d", info.Config.Name, read)
	}
	return read, nil
}

// extent returns the stream of the subject, and what there is of the subject.
func (*stream) extent(ctx context.Context, e connector.Endpoint) (*jetstream.StreamInfo, extract, error) {
	p, err := locate(e)
	if err != nil {
		return nil, extract{}, err
	}
	c, js, err := open(ctx, &p, e.Auth)
	if err != nil {
		return nil, extract{}, err
	}
	defer c.Close()
	info, x, err := p.look(ctx, js)
	return info, x, explain(err, "look at subject %s", p.subject)
}

// look finds the stream of a subject, and what there is.
func (p *place) look(ctx context.Context, js jetstream.JetStream) (info *jetstream.StreamInfo, x extract, err error) {
	name, err := js.StreamNameBySubject(ctx, p.subject)
	if err != nil {
		return nil, x, err
	}
	s, err := js.Stream(ctx, name)
	if err != nil {
		return nil, x, err
	}
	info = s.CachedInfo()
	x.from = max(info.State.FirstSeq, 1)
	m, err := s.GetLastMsgForSubject(ctx, p.subject)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return info, x, nil
	}
	if err != nil {
		return nil, x, err
	}
	if x.to = m.Sequence; x.to > info.State.LastSeq { // it came after the stream was looked at
		info.State.LastSeq, info.State.LastTime = m.Sequence, m.Time
	}
	return info, x, nil
}

// Read implements connector.Source.
func (*stream) Read(ctx context.Context, e connector.Endpoint, split connector.Split, w io.Writer) error {
	p, err := locate(e)
	if err != nil {
		return err
	}
	var x extract
	if _, err := fmt.Sscanf(split.Version, "%d-%d", &x.from, &x.to); err != nil {
		return fmt.Errorf("%q names no part of a stream: %w", split.Version, err)
	}
	if x.to < x.from {
		return nil
	}
	c, js, err := open(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer c.Close()
	out := bufio.NewWriterSize(w, 256<<10)
	if err := p.copy(ctx, js, split.Name, x, out); err != nil {
		return explain(err, "read subject %s", p.subject)
	}
	return out.Flush()
}

// copy writes the messages of an extract.
func (p *place) copy(ctx context.Context, js jetstream.JetStream, name string, x extract, w io.Writer) error {
	s, err := js.Stream(ctx, name)
	if err != nil {
		return err
	}
	if first := s.CachedInfo().State.FirstSeq; first > x.from {
		return connector.Invalid("run the pipeline again, and have the stream keep its messages for longer than a run takes", "the stream has deleted messages since the run began: it begins at %d instead of %d", first, x.from)
	}
	consumer, err := js.OrderedConsumer(ctx, name, jetstream.OrderedConsumerConfig{
		FilterSubjects: []string{p.subject}, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: x.from,
	})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(readAhead(js))
	if err != nil {
		return err
	}
	defer messages.Stop()
	for {
		m, err := messages.Next(jetstream.NextMaxWait(patience))
		if err != nil {
			return err
		}
		about, err := m.Metadata()
		if err != nil {
			return err
		}
		if about.Sequence.Stream > x.to {
			return nil
		}
		if value := oneLine(m.Data()); len(value) > 0 {
			if _, err := w.Write(append(value, '\n')); err != nil {
				return err
			}
		}
		if about.Sequence.Stream == x.to || about.NumPending == 0 {
			return nil
		}
	}
}

// readAhead is how many bytes a consumer asks for. A larger message would never come.
func readAhead(js jetstream.JetStream) jetstream.PullMaxBytes {
	return jetstream.PullMaxBytes(max(4<<20, 2*int(js.Conn().MaxPayload())))
}

// oneLine returns a copy of a value without line ends and the space around it.
func oneLine(value []byte) []byte {
	value = bytes.TrimSpace(value)
	if !bytes.ContainsAny(value, "\r\n") {
		return bytes.Clone(value)
	}
	var out bytes.Buffer
	if err := json.Compact(&out, value); err == nil {
		return out.Bytes()
	}
	return strconv.AppendQuote(nil, string(value)) // It is no JSON. A text is rejected as one row, and no value changes.
}
