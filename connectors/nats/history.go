package nats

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

// position identifies the last message of a stream that was read or skipped.
type position struct {
	seq  uint64
	time time.Time // zero if unknown
	// floor is a work queue's last sequence number when the pipeline first read it. Earlier consumers may have
	// removed any message up to it.
	floor uint64
}

// String returns the position in its stored form.
func (p position) String() string {
	if p.floor > 0 {
		return fmt.Sprint(p.seq, " ", p.time.UTC().Format(time.RFC3339Nano), " ", p.floor)
	}
	if p.time.IsZero() {
		return strconv.FormatUint(p.seq, 10)
	}
	return fmt.Sprint(p.seq, " ", p.time.UTC().Format(time.RFC3339Nano))
}

func parsePosition(text string) (p position, err error) {
	fields := strings.Split(text, " ")
	p.seq, err = strconv.ParseUint(fields[0], 10, 64)
	if err == nil && len(fields) > 1 {
		p.time, err = time.Parse(time.RFC3339Nano, fields[1])
	}
	if err == nil && len(fields) > 2 {
		p.floor, err = strconv.ParseUint(fields[2], 10, 64)
	}
	if err != nil {
		return p, fmt.Errorf("invalid position: %w", err)
	}
	return p, nil
}

// streams returns the names of the streams that store the subject, merged with knownStreams.
func (p *parsedEndpoint) streams(ctx context.Context, js jetstream.JetStream, knownStreams []string) ([]string, error) {
	if p.onlyStream != "" {
		names := []string{p.onlyStream}
		return names, p.checkSameStreams(ctx, js, knownStreams, names)
	}
	var names []string
	list := js.StreamNames(ctx, jetstream.WithStreamListSubject(p.subject))
	for name := range list.Name() {
		names = append(names, name)
	}
	if err := list.Err(); err != nil {
		return nil, err
	}
	if err := p.checkSameStreams(ctx, js, knownStreams, names); err != nil {
		return nil, err
	}
	names = append(names, knownStreams...)
	if len(names) == 0 {
		return nil, jetstream.ErrStreamNotFound
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// resume returns the named stream and the parsed position. It fails if the stream was recreated or has lost messages
// after the position. Streams have no IDs, and the creation time alone cannot tell a recreated stream from an intact
// one that was restored from a backup. resume therefore also compares message timestamps.
func (p *parsedEndpoint) resume(ctx context.Context, js jetstream.JetStream, name, text string) (s jetstream.Stream, pos position, err error) {
	if pos, err = parsePosition(text); err != nil {
		return nil, pos, err
	}
	if s, err = js.Stream(ctx, name); errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, pos, connector.Invalid(rereadHint, "stream %s was deleted, and may have had unread messages after sequence number %d", name, pos.seq)
	} else if err != nil {
		return nil, pos, err
	}
	info := s.CachedInfo()
	recreated := pos.seq > info.State.LastSeq
	if !recreated && !pos.time.IsZero() && info.State.Msgs > 0 && info.State.FirstSeq <= pos.seq {
		m, err := s.GetMsg(ctx, pos.seq)
		if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil, pos, err
		}
		recreated = err == nil && m.Time.After(pos.time) || info.Created.After(pos.time) && info.State.FirstTime.After(pos.time)
	}
	if recreated {
		return nil, pos, errRecreated(name, pos.seq)
	}
	return s, pos, p.checkRetained(max(pos.seq, pos.floor), info)
}

func errRecreated(name string, lastRead uint64) error {
	return connector.Invalid(rereadHint, "stream %s was recreated or restored from a backup after earlier runs read it up to message %d", name, lastRead)
}

// checkRetained returns an error if the stream now starts after message lastRead+1.
func (p *parsedEndpoint) checkRetained(lastRead uint64, info *jetstream.StreamInfo) error {
	sharedQueue := isQueue(info) && !p.readsAll(info) // other consumers remove the messages of their subjects
	if lastRead+1 >= info.State.FirstSeq || sharedQueue || lastRead == 0 && isUnlimitedMirror(info) {
		return nil
	}
	return connector.Invalid(rereadHint+" to continue with the remaining messages",
		"the stream starts at message %d, but the pipeline has only read up to %d: unread messages may have been deleted", info.State.FirstSeq, lastRead)
}

// checkSeries returns an error if the stream has lost the latest publications of a series (the output of one
// streaming sink). The ID of the subject's last message contains its publication number, which checkSeries compares
// with pub's number. The check is skipped if another writer sent that message, or if the stream has deleted
// messages.
func (w *publisher) checkSeries(ctx context.Context, pub *connector.Publication) error {
	reconnects := w.js.Conn().Stats().Reconnects
	if !pub.Follows || w.checkedAtReconnects != nil && *w.checkedAtReconnects == reconnects {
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
	lastNumber, state := uint64(0), s.CachedInfo().State
	known := state.LastSeq == 0
	if err == nil && state.NumDeleted == 0 {
		suffix, sameSeries := strings.CutPrefix(m.Header.Get(jetstream.MsgIDHeader), pub.Series+"/")
		number, _, _ := strings.Cut(suffix, "/")
		lastNumber, err = strconv.ParseUint(number, 10, 64)
		known = sameSeries && err == nil
	}
	if known && pub.Lacks(lastNumber) {
		message := fmt.Sprintf("stream %s has no messages from publications %d to %d: it was restored from a backup or recreated", w.stream, lastNumber+1, pub.Number-1)
		if pub.Refuse == nil || lastNumber < w.lastSent {
			return connector.Invalid(rereadHint+"; or, to continue without the lost rows, publish any other message to the subject", "%s", message)
		}
		fmt.Fprintf(os.Stderr, "warning: %s, or it rejected all of their rows\n", message)
	}
	w.checkedAtReconnects = &reconnects
	return nil
}
