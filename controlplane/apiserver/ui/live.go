package ui

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	g "maragu.dev/gomponents"

	"github.com/runink/runink/internal/errs"
)

// beatEvery is how often a stream says that it lives. page.js calls a connection lost that was
// silent for three times as long.
const beatEvery = 5 * time.Second

// eventStream is an answer of server-sent events, whose data are HTML as JSON strings: so no line
// break in a user's text can end an event.
type eventStream struct {
	w     http.ResponseWriter
	rc    *http.ResponseController
	write time.Duration
	began bool // an event was sent
}

func (p *Pages) events(w http.ResponseWriter) *eventStream {
	w.Header().Set("Content-Type", "text/event-stream")
	return &eventStream{w: w, rc: http.NewResponseController(w), write: p.o.Write}
}

func (e *eventStream) send(name string, html []byte) error {
	event, err := encodeEvent(name, html)
	if err != nil {
		return err
	}
	return e.sendEncoded(event)
}

func encodeEvent(name string, html []byte) ([]byte, error) {
	var b bytes.Buffer
	b.WriteString("event: " + name + "\ndata: ")
	enc := json.NewEncoder(&b) // ends with a newline
	enc.SetEscapeHTML(false)
	if err := enc.Encode(string(html)); err != nil {
		return nil, errs.E(errs.Internal, "send "+name, "%w", err)
	}
	b.WriteByte('\n')
	return b.Bytes(), nil
}

func (e *eventStream) sendEncoded(event []byte) error {
	e.began = true
	if err := e.rc.SetWriteDeadline(time.Now().Add(e.write)); err != nil {
		return err
	}
	if _, err := e.w.Write(event); err != nil {
		return err
	}
	return e.rc.Flush()
}

func (e *eventStream) beat() error { return e.send("beat", nil) }

// once reports whether a tab asks only for the present state, because other tabs hold the browser's connections.
func once(r *http.Request) bool { return r.URL.Query().Has("once") }

// end sends the last event of a stream. The browser asks again after "pause" and "retry", and not after "end" and "stop".
func (p *Pages) end(e *eventStream, err error, complete bool) {
	name, why := "stop", []byte(nil)
	switch k := errs.KindOf(err); {
	case err == nil && complete:
		name = "end"
	case err == nil:
		name = "pause"
	case e.began && (k == errs.Unauthenticated || k == errs.Denied):
		// The session expired or its roles changed. The next request renews it, or is refused at once.
		name = "pause"
	case k == errs.Unavailable, k == errs.Timeout:
		name = "retry"
	}
	if err != nil {
		var rerr error
		if why, rerr = render(reason(problemOf(err))); rerr != nil {
			p.o.Log.Error("a page cannot say why it stops", "err", rerr)
		}
	}
	// The browser may be gone, and there is nobody to tell.
	_ = e.send(name, why)
}

// lines returns the function that sends the new lines of a log, or a heartbeat when one is due.
func (e *eventStream) lines(take func() g.Group) func() error {
	last := time.Now().Add(time.Second - beatEvery) // an early heartbeat tells the page that an empty log has loaded
	return func() error {
		lines := take()
		if len(lines) == 0 && time.Since(last) < beatEvery {
			return nil
		}
		if last = time.Now(); len(lines) == 0 {
			return e.beat()
		}
		html, err := render(lines)
		if err != nil {
			return err
		}
		return e.send("lines", html)
	}
}

// receiver is a stream of messages from the API.
type receiver[T any] interface{ Recv() (*T, error) }

// follow hands each message of a stream to each, and calls tick at intervals, one at a time. It
// returns nil when the stream has ended.
func follow[T any](ctx context.Context, open func(context.Context) (receiver[T], error), each func(*T) error, interval time.Duration, tick func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	s, err := open(ctx)
	if err != nil {
		return meant("watch", err)
	}
	news, ended := make(chan *T), make(chan error, 1)
	wg.Go(func() {
		for {
			m, err := s.Recv()
			if err != nil {
				ended <- err
				return
			}
			select {
			case news <- m:
			case <-ctx.Done():
				return
			}
		}
	})
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case m := <-news:
			err = each(m)
		case <-t.C:
			err = tick()
		case <-ctx.Done():
			return errs.E(errs.Timeout, "watch", "%w", ctx.Err())
		case err = <-ended:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return meant("watch", err)
		}
		if err != nil {
			return err
		}
	}
}
