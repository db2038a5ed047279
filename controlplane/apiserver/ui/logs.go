package ui

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/logsearch"
)

// showLogs shows the page for following and searching a run's logs.
func (p *Pages) showLogs(w http.ResponseWriter, r *http.Request, s *session) error {
	run, err := p.runOf(r, s)
	if err != nil {
		return err
	}
	var names []string
	for _, reg := range run.GetRegions() {
		for _, sl := range reg.GetSlices() {
			names = append(names, sl.GetName())
		}
	}
	view, empty := viewURLOf(r), "The slices have not logged anything."
	if view.Get("q") != "" {
		empty = "No matching lines."
	}
	code, content := http.StatusOK, h.Div(h.ID("log"), h.Class("log"), h.TabIndex("0"), h.Role("log"), h.Aria("label", "Lines"),
		h.Data("log", viewURL{view.Values, view.path + "/live"}.withParams()), h.Data("empty", empty))
	if _, err := patternOf(view); err != nil {
		code, content = statusOf(err), h.Div(h.Class("note failed"), h.Role("alert"), problemDetails(problemOf(err)))
	}
	textURL := link(view.path+"/text", "slice", view.Get("slice"))
	p.show(w, code, s.frame("Logs of "+run.GetName()+" "+run.GetId()),
		runBreadcrumbs(run.GetId(), g.Text("Logs")),
		h.Div(h.Class("title"), h.H1(g.Text("Logs of "+run.GetName())), h.Span(h.Class("actions"), buttonLink(textURL, "Text file"))),
		view.filter(view.field("Contains", "q"), view.checkbox("Regular expression", "regexp", "yes"), selectFilter("Slice", "slice", view.Get("slice"), names)),
		content, h.NoScript(h.P(g.Text("Without JavaScript, open the "), textLink(textURL, "text file"), g.Text("."))), connectionStatus())
	return nil
}

func patternOf(view viewURL) (*logsearch.Pattern, error) {
	return logsearch.Compile(view.Get("q"), view.Get("regexp") == "yes")
}

// Display limits. If there are too many lines, the last ones are shown. If a line is too long, its beginning is
// shown.
const (
	maxLines         = 1000
	maxLineBytes     = 8 << 10
	maxSearchedBytes = 1 << 20 // bytes per line
	maxHighlights    = 20      // highlighted matches per line
	flushInterval    = 200 * time.Millisecond
)

// logLine is a log line prepared for display.
type logLine struct {
	Slice, Text string
	Err         bool // the line was written to standard error
	Note        bool // the line is the UI's own note about omitted lines
}

// followLogs streams log lines as they are written, until the run finishes.
func (p *Pages) followLogs(w http.ResponseWriter, r *http.Request, s *session) error {
	pattern, err := patternOf(viewURLOf(r))
	if err != nil {
		return err
	}
	run, err := p.runOf(r, s)
	if err != nil {
		return err
	}
	req := &v1.RunLogsRequest{Id: run.GetId(), Slice: r.URL.Query().Get("slice"), Follow: !isPoll(r) || isFinished(run), AllAttempts: true}
	e, t := p.newEventStream(w), newTail(pattern)
	flush := e.lineFlusher(func() g.Group { return g.Map(t.take(), t.html) })
	err = follow(s.ctx, func(ctx context.Context) (receiver[v1.RunLogChunk], error) {
		return p.runs.Logs(ctx, req)
	}, func(c *v1.RunLogChunk) error {
		t.add(c)
		return nil
	}, flushInterval, flush)
	if !req.Follow && errors.Is(err, errs.NotFound) { // a slice that is still starting has no log yet
		err = errs.E(errs.Unavailable, "", "%w", err)
	}
	t.finish()
	p.endStream(e, cmp.Or(err, flush()), req.Follow)
	return nil
}

type logStream struct {
	slice, stream string
	epoch         uint64
}

// tail splits the chunks of several log streams into lines, and keeps the most recent lines until take is called.
type tail struct {
	partial map[logStream]*bytes.Buffer // the unterminated last line of each stream
	lines   []logLine
	dropped int64 // the number of dropped lines
	pattern *logsearch.Pattern
}

func newTail(pattern *logsearch.Pattern) *tail {
	return &tail{pattern: pattern, partial: map[logStream]*bytes.Buffer{}}
}

func (t *tail) add(c *v1.RunLogChunk) {
	k := logStream{c.GetSlice(), c.GetStream(), c.GetEpoch()}
	b := t.partial[k]
	if b == nil {
		b = &bytes.Buffer{}
		t.partial[k] = b
	}
	limit := maxLineBytes + 1
	if t.pattern != nil {
		limit = maxSearchedBytes
	}
	for line := range bytes.Lines(c.GetData()) {
		text, complete := bytes.CutSuffix(line, []byte("\n"))
		b.Write(text[:min(len(text), limit-b.Len())])
		if complete {
			t.line(k, b)
		}
	}
}

func (t *tail) line(k logStream, b *bytes.Buffer) {
	defer b.Reset()
	if !t.pattern.Match(b.Bytes()) {
		return
	}
	text := strings.ToValidUTF8(string(logsearch.Plain(b.Bytes()[:min(b.Len(), maxLineBytes)])), "\uFFFD")
	if b.Len() > maxLineBytes {
		text += " … (see the text file for the full line)"
	}
	t.lines = append(t.lines, logLine{Slice: logsearch.Label(k.slice, k.epoch), Text: text, Err: k.stream == "stderr"})
	if n := len(t.lines) - maxLines; n >= maxLines {
		t.lines = append(t.lines[:0], t.lines[n:]...)
		t.dropped += int64(n)
	}
}

// finish flushes the unterminated lines. It is called after the last chunk.
func (t *tail) finish() {
	for k, b := range t.partial {
		if b.Len() > 0 {
			t.line(k, b)
		}
	}
}

func (t *tail) take() []logLine {
	lines := t.lines
	if n := len(lines) - maxLines; n > 0 {
		lines, t.dropped = lines[n:], t.dropped+int64(n)
	}
	if t.dropped > 0 {
		lines = append([]logLine{{Note: true, Text: fmt.Sprintf("%s earlier lines are not shown; see the text file", formatCount(t.dropped))}}, lines...)
	}
	t.lines, t.dropped = nil, 0
	return lines
}

// textLogs sends the logs written so far as plain text. A header line names the slice and stream whenever they
// change.
func (p *Pages) textLogs(w http.ResponseWriter, r *http.Request, s *session) error {
	slice := r.URL.Query().Get("slice")
	chunks, err := p.runs.Logs(s.ctx, &v1.RunLogsRequest{Id: r.PathValue("id"), Slice: slice, AllAttempts: true})
	if err != nil {
		return rpcError("read logs", err)
	}
	rc := http.NewResponseController(w)
	started, last := false, logStream{}
	for {
		c, err := chunks.Recv()
		if err != nil && !errors.Is(err, io.EOF) {
			if started {
				panic(http.ErrAbortHandler) // abort, so that the browser sees that the text is incomplete
			}
			return rpcError("read logs", err)
		}
		if !started {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			started = true
		}
		if err != nil {
			return nil
		}
		if err := rc.SetWriteDeadline(time.Now().Add(p.o.Write)); err != nil {
			return errs.E(errs.Internal, "send logs", "%w", err)
		}
		if k := (logStream{c.GetSlice(), c.GetStream(), c.GetEpoch()}); k != last {
			last = k
			if _, err := fmt.Fprintf(w, "==> %s, %s, attempt %d <==\n", k.slice, k.stream, k.epoch); err != nil {
				return nil // the browser has disconnected
			}
		}
		if _, err := w.Write(c.GetData()); err != nil {
			return nil
		}
	}
}

func (t *tail) html(l logLine) g.Node {
	class := ""
	switch {
	case l.Note:
		class = "quiet"
	case l.Err:
		class = "err"
	}
	var text g.Group
	offset := 0
	for _, m := range t.pattern.Find(l.Text, maxHighlights) {
		text, offset = append(text, g.Text(l.Text[offset:m[0]]), h.Mark(g.Text(l.Text[m[0]:m[1]]))), m[1]
	}
	return h.Div(g.If(class != "", h.Class(class)), g.If(l.Slice != "", g.Group{h.B(g.Text(l.Slice)), g.Text(" ")}), text, g.Text(l.Text[offset:]))
}
