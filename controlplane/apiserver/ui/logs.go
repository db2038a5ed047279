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

// showLogs shows the page that follows and searches the logs of a run.
func (p *Pages) showLogs(w http.ResponseWriter, r *http.Request, s *session) error {
	run, err := p.runs.Get(s.ctx, &v1.GetRunRequest{Id: r.PathValue("id")})
	if err != nil {
		return err
	}
	var names []string
	for _, reg := range run.GetRegions() {
		for _, sl := range reg.GetSlices() {
			names = append(names, sl.GetName())
		}
	}
	at, empty := addressOf(r), "The slices have written nothing."
	if at.Get("q") != "" {
		empty = "No line matches."
	}
	code, content := http.StatusOK, h.Div(h.ID("log"), h.Class("log"), h.TabIndex("0"), h.Role("log"), h.Aria("label", "Lines"),
		h.Data("log", address{at.Values, at.path + "/live"}.with()), h.Data("empty", empty))
	if _, err := patternOf(at); err != nil {
		code, content = statusOf(err), h.Div(h.Class("note failed"), h.Role("alert"), reason(problemOf(err)))
	}
	text := link(at.path+"/text", "slice", at.Get("slice"))
	p.show(w, code, s.frame("Logs of "+run.GetName()+" "+run.GetId()),
		above(run.GetId(), g.Text("Logs")),
		h.Div(h.Class("title"), h.H1(g.Text("Logs of "+run.GetName())), h.Span(h.Class("actions"), h.A(h.Class("button"), h.Href(text), g.Text("Text file")))),
		at.filter(at.field("Contains", "q"), at.checkbox("Regular expression", "regexp", "yes"), choice("Slice", "slice", at.Get("slice"), names)),
		content, h.NoScript(h.P(g.Text("Without JavaScript, open the "), h.A(h.Href(text), g.Text("text file")), g.Text("."))), connection())
	return nil
}

func patternOf(at address) (*logsearch.Pattern, error) {
	return logsearch.Compile(at.Get("q"), at.Get("regexp") == "yes")
}

// Bounds of what is shown at once: of more lines the last ones, of a longer line its beginning.
const (
	mostLines       = 1000
	longestLine     = 8 << 10
	longestSearched = 1 << 20 // bytes of a line
	mostMarks       = 20      // in a line
	showEvery       = 200 * time.Millisecond
)

// logLine is a line as a page shows it.
type logLine struct {
	Slice, Text string
	Err         bool // of standard error
	Note        bool // ours, about lines that are not shown
}

// followLogs sends lines as they are written, until the run is over.
func (p *Pages) followLogs(w http.ResponseWriter, r *http.Request, s *session) error {
	find, err := patternOf(addressOf(r))
	if err != nil {
		return err
	}
	run, err := p.runs.Get(s.ctx, &v1.GetRunRequest{Id: r.PathValue("id")})
	if err != nil {
		return err
	}
	req := &v1.RunLogsRequest{Id: run.GetId(), Slice: r.URL.Query().Get("slice"), Follow: !once(r) || isOver(run), AllAttempts: true}
	e, t := p.events(w), newTail(find)
	flush := e.lines(func() g.Group { return g.Map(t.take(), t.html) })
	err = follow(s.ctx, func(ctx context.Context) (receiver[v1.RunLogChunk], error) {
		return p.runs.Logs(ctx, req)
	}, func(c *v1.RunLogChunk) error {
		t.add(c)
		return nil
	}, showEvery, flush)
	if !req.Follow && errors.Is(err, errs.NotFound) { // a slice that is starting has no log yet
		err = errs.E(errs.Unavailable, "", "%w", err)
	}
	t.finish()
	p.end(e, cmp.Or(err, flush()), req.Follow)
	return nil
}

type logStream struct {
	slice, stream string
	epoch         uint64
}

// tail makes lines of what several streams bring, and keeps the last ones until they are taken.
type tail struct {
	parts map[logStream]*bytes.Buffer // lines without an end so far
	lines []logLine
	left  int64 // lines that were dropped
	find  *logsearch.Pattern
}

func newTail(find *logsearch.Pattern) *tail {
	return &tail{find: find, parts: map[logStream]*bytes.Buffer{}}
}

func (t *tail) add(c *v1.RunLogChunk) {
	k := logStream{c.GetSlice(), c.GetStream(), c.GetEpoch()}
	b := t.parts[k]
	if b == nil {
		b = &bytes.Buffer{}
		t.parts[k] = b
	}
	limit := longestLine + 1
	if t.find != nil {
		limit = longestSearched
	}
	for line := range bytes.Lines(c.GetData()) {
		text, whole := bytes.CutSuffix(line, []byte("\n"))
		b.Write(text[:min(len(text), limit-b.Len())])
		if whole {
			t.line(k, b)
		}
	}
}

func (t *tail) line(k logStream, b *bytes.Buffer) {
	defer b.Reset()
	if !t.find.Match(b.Bytes()) {
		return
	}
	text := strings.ToValidUTF8(string(logsearch.Plain(b.Bytes()[:min(b.Len(), longestLine)])), "\uFFFD")
	if b.Len() > longestLine {
		text += " … (the text file has the whole line)"
	}
	t.lines = append(t.lines, logLine{Slice: logsearch.Label(k.slice, k.epoch), Text: text, Err: k.stream == "stderr"})
	if n := len(t.lines) - mostLines; n >= mostLines {
		t.lines = append(t.lines[:0], t.lines[n:]...)
		t.left += int64(n)
	}
}

// finish ends the lines that have no end, once nothing more comes.
func (t *tail) finish() {
	for k, b := range t.parts {
		if b.Len() > 0 {
			t.line(k, b)
		}
	}
}

func (t *tail) take() []logLine {
	lines := t.lines
	if n := len(lines) - mostLines; n > 0 {
		lines, t.left = lines[n:], t.left+int64(n)
	}
	if t.left > 0 {
		lines = append([]logLine{{Note: true, Text: fmt.Sprintf("%s earlier lines are not shown here; the text file has them", count(t.left))}}, lines...)
	}
	t.lines, t.left = nil, 0
	return lines
}

// textLogs sends what was written so far as plain text, marked with the slices' names if there are several.
func (p *Pages) textLogs(w http.ResponseWriter, r *http.Request, s *session) error {
	slice := r.URL.Query().Get("slice")
	chunks, err := p.runs.Logs(s.ctx, &v1.RunLogsRequest{Id: r.PathValue("id"), Slice: slice, AllAttempts: true})
	if err != nil {
		return meant("read logs", err)
	}
	rc := http.NewResponseController(w)
	began, last := false, logStream{}
	for {
		c, err := chunks.Recv()
		if err != nil && !errors.Is(err, io.EOF) {
			if began {
				panic(http.ErrAbortHandler) // so that the browser sees that the text is not whole
			}
			return meant("read logs", err)
		}
		if !began {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			began = true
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
				return nil // the browser is gone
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
	at := 0
	for _, m := range t.find.Find(l.Text, mostMarks) {
		text, at = append(text, g.Text(l.Text[at:m[0]]), h.Mark(g.Text(l.Text[m[0]:m[1]]))), m[1]
	}
	return h.Div(g.If(class != "", h.Class(class)), g.If(l.Slice != "", g.Group{h.B(g.Text(l.Slice)), g.Text(" ")}), text, g.Text(l.Text[at:]))
}
