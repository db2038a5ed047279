package engine

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/sdk/connector/wire"
)

// lineFeed follows standard input, or a file that was given instead of a source. Nothing can be read again, so a position
// only counts the bytes.
type lineFeed struct {
	*followed
	source Source
	opened *opened // set before the first rows are sent

	held  []byte    // the beginning of a record
	since time.Time // when that has come
}

// Feed implements Feeder.
func (l *lineFeed) Feed(ctx context.Context, from wire.Stream, _ <-chan map[string]string, take func(wire.PieceHead, []byte) error) error {
	const name = "input"
	if from.Copy > 0 {
		return nil
	}
	if err := take(wire.PieceHead{Splits: &[]string{name}}, nil); err != nil {
		return err
	}
	texts, failed := make(chan []byte), make(chan error, 1)
	go func() { failed <- l.pump(ctx, texts) }() // Nobody waits for it, because a read of a terminal cannot be interrupted.
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for sent, last, ended := 0, 0, false; !ended; {
		var err error
		select {
		case text := <-texts:
			if len(l.held) == 0 {
				l.held, l.since = text, time.Now()
			} else {
				l.held = append(l.held, text...)
			}
		case <-tick.C:
			if last == sent {
				err = take(wire.PieceHead{Split: name, AtEnd: true}, nil)
			}
			last = sent
		case err = <-failed:
			if ended = true; errors.Is(err, errs.Unavailable) { // Another try would begin in the middle.
				err = errs.E(errs.Internal, "", "%v", err)
			}
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		for end := l.whole(ended); end > 0 && err == nil; end = l.whole(ended) {
			sent += end
			err = take(wire.PieceHead{Split: name, Position: "byte " + strconv.Itoa(sent)}, l.held[:end:end])
			l.held, l.since = l.held[end:], time.Now()
		}
		if err != nil {
			return err
		}
		if len(l.held) > maxRecord {
			return errs.E(errs.Invalid, "read source", "a record is longer than %d bytes", maxRecord).WithHint("write each row as one line")
		}
	}
	return nil
}

// whole returns how many of the held bytes are whole records.
func (l *lineFeed) whole(ended bool) (end int) {
	if ended || len(l.held) == 0 {
		return len(l.held)
	}
	if end := l.opened.Next(l.held, max(bytes.LastIndexByte(l.held, '\n'), 0), false); end > 0 {
		return end
	}
	for n := 0; n >= 0; n = l.opened.Next(l.held[end:], 0, false) {
		end += n
	}
	if end > 0 || l.opened.table == nil {
		return end
	}
	// In a file, a quote that is never closed costs its own line. Here the rest of the value may be yet to come, so the
	// line is given up only after a while, and if a line behind it has the fields of a record.
	first := bytes.IndexByte(l.held, '\n') + 1
	if time.Since(l.since) < l.s.scaled(settleTime) && len(l.held) <= maxRecord {
		return 0
	}
	fields, _ := l.opened.table.Fields()
	for line := range bytes.Lines(l.held[first:]) {
		if bytes.Count(line, []byte{l.opened.table.Separator()}) == fields-1 {
			return first
		}
	}
	return 0
}

// pump sends the text behind the header as it comes.
func (l *lineFeed) pump(ctx context.Context, texts chan<- []byte) (err error) {
	file, err := l.source.Open(ctx, Split{}, 0)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, file.Close()) }()
	how := l.b.How()
	plain, err := plaintext.OpenLive(file, &how)
	if err != nil {
		return err
	}
	defer func() { err = joined(err, plain.Close()) }()
	in := &Lookahead{rest: plain, live: true}
	if err := l.open(in); errors.Is(err, format.ErrEmpty) && in.head.Whole {
		return nil
	} else if err != nil {
		return err
	}
	rest := io.Reader(bytes.NewReader(in.head.Data[l.opened.Start:]))
	if !in.head.Whole {
		rest = io.MultiReader(rest, in.rest)
	}
	for buf := make([]byte, ChunkSize); ; {
		n, err := rest.Read(buf)
		select {
		case texts <- bytes.Clone(buf[:n]):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return errs.Wrap("read source", err)
		}
	}
}

// open reads the header. Some blank lines or a title may come before it.
func (l *lineFeed) open(in *Lookahead) (err error) {
	const titleLines = 5
	for tries := 0; ; tries++ {
		l.opened, err = l.b.text(in)
		if !errors.Is(err, errs.Invalid) || in.head.Whole || max(tries, bytes.Count(in.head.Data, []byte{'\n'})) > titleLines {
			return err
		}
	}
}
