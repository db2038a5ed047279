package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
)

const rereadHint = "run the pipeline once with --reread"

// position is the last message of a stream that was read or passed.
type position struct {
	read uint64
	time time.Time // zero if it is not known
}

// String returns the text that runs keep.
func (p position) String() string {
	if p.time.IsZero() {
		return strconv.FormatUint(p.read, 10)
	}
	return fmt.Sprint(p.read, " ", p.time.UTC().Format(time.RFC3339Nano))
}

// streams returns the names of the streams that keep the subject, and of those that were read before.
func (p *place) streams(ctx context.Context, js jetstream.JetStream, before []string) ([]string, error) {
	names, list := slices.Clone(before), js.StreamNames(ctx, jetstream.WithStreamListSubject(p.subject))
	for name := range list.Name() {
		names = append(names, name)
	}
	if err := list.Err(); err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, jetstream.ErrStreamNotFound
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// resume returns a stream and a position in it, if the stream has all that follows the position and is the one that was read.
// Streams have no ids, and one that was restored from a backup is new as well, so the times of the messages decide.
func resume(ctx context.Context, js jetstream.JetStream, name, text string) (s jetstream.Stream, p position, err error) {
	number, at, timed := strings.Cut(text, " ")
	if p.read, err = strconv.ParseUint(number, 10, 64); err == nil && timed {
		p.time, err = time.Parse(time.RFC3339Nano, at)
	}
	if err != nil {
		return nil, p, fmt.Errorf("read the position: %w", err)
	}
	if s, err = js.Stream(ctx, name); errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, p, connector.Invalid(rereadHint, "stream %s was deleted, and may have had messages behind %d that no run has read", name, p.read)
	} else if err != nil {
		return nil, p, err
	}
	info := s.CachedInfo()
	anew := p.read > info.State.LastSeq
	if !anew && timed && info.State.Msgs > 0 && info.State.FirstSeq <= p.read {
		m, err := s.GetMsg(ctx, p.read)
		if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil, p, err
		}
		anew = err == nil && m.Time.After(p.time) || info.Created.After(p.time) && info.State.FirstTime.After(p.time)
	}
	if anew {
		return nil, p, connector.Invalid(rereadHint, "stream %s was made anew, or restored from a backup, since earlier runs have read it up to message %d", name, p.read)
	}
	return s, p, kept(p.read, info)
}

// kept returns an error if the stream begins later than behind the message that was read last.
func kept(read uint64, info *jetstream.StreamInfo) error {
	if read+1 >= info.State.FirstSeq {
		return nil
	}
	return connector.Invalid(rereadHint+" to go on with what is left",
		"the stream begins at message %d, and the pipeline has read to %d: it may have deleted some that no run has read", info.State.FirstSeq, read)
}

// checkSeries refuses to go on with a series whose last publications the stream has lost. The id of the subject's last message
// tells that, unless another writer has sent that message, or later ones were deleted.
func (w *publisher) checkSeries(ctx context.Context, pub *connector.Publication) error {
	reconnects := w.js.Conn().Stats().Reconnects
	if !pub.Follows || w.checked != nil && *w.checked == reconnects {
		return nil
	}
	s, err := w.js.Stream(ctx, w.stream)
	if err != nil {
		return err
	}
	m, err := s.GetLastMsgForSubject(ctx, w.subject)
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
		return err
	}
	last, state := uint64(0), s.CachedInfo().State
	known := state.LastSeq == 0
	if err == nil && state.NumDeleted == 0 {
		rest, own := strings.CutPrefix(m.Header.Get(jetstream.MsgIDHeader), pub.Series+"/")
		number, _, _ := strings.Cut(rest, "/")
		last, err = strconv.ParseUint(number, 10, 64)
		known = own && err == nil
	}
	if known && pub.Lacks(last) {
		lost := fmt.Sprintf("stream %s has no messages of the publications %d to %d: it was restored from a backup, or made anew", w.stream, last+1, pub.Number-1)
		if pub.Refuse == nil || last < w.sent {
			return connector.Invalid(rereadHint+"; or, to go on without the lost rows, publish another message to the subject", "%s", lost)
		}
		fmt.Fprintf(os.Stderr, "warning: %s, or it has refused all their rows\n", lost)
	}
	w.checked = &reconnects
	return nil
}
