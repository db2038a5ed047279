package lsp

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// editor is the client's side of a session.
type editor struct {
	t        *testing.T
	dir      string
	out      io.Writer
	in       *bufio.Reader
	versions map[string]int
}

type reply struct {
	Method string
	Result json.RawMessage
	Error  responseError
	Params struct {
		URI         string
		Version     int
		Diagnostics []diagnostic
	}
}

func newEditor(t *testing.T) *editor {
	serverIn, out, err1 := os.Pipe()
	in, serverOut, err2 := os.Pipe()
	e := &editor{t, filepath.Join(t.TempDir(), "a b"), out, bufio.NewReader(in), map[string]int{}}
	e.check(errors.Join(err1, err2, os.Mkdir(e.dir, 0o700)))
	e.write("orders.csv", "shop,amount\nA,1\n")
	done := make(chan error, 1)
	go func() {
		done <- errors.Join(Serve(context.WithoutCancel(t.Context()), serverIn, serverOut), serverOut.Close())
	}()
	t.Cleanup(func() {
		e.call("shutdown", nil)
		e.check(writeMessage(out, object{"method": "exit"}))
		e.check(errors.Join(<-done, out.Close(), in.Close(), serverIn.Close()))
	})
	e.call("initialize", object{})
	return e
}

func (e *editor) check(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *editor) write(name, text string) {
	e.check(os.WriteFile(filepath.Join(e.dir, name), []byte(text), 0o600))
}

func (e *editor) uri(name string) string {
	return (&url.URL{Scheme: "file", Path: filepath.Join(e.dir, name)}).String()
}

func (e *editor) await(wanted func(reply) bool) reply {
	for {
		var r reply
		body, err := readMessage(e.in)
		if e.check(errors.Join(err, json.Unmarshal(body, &r))); wanted(r) {
			return r
		}
	}
}

func (e *editor) call(method string, params object) reply {
	e.check(writeMessage(e.out, object{"id": "x", "method": method, "params": params}))
	return e.await(func(r reply) bool { return r.Method == "" })
}

// edit opens or changes a file, and returns its diagnostics.
func (e *editor) edit(name, text string) []diagnostic {
	method := "textDocument/didChange"
	if e.versions[name]++; e.versions[name] == 1 {
		method = "textDocument/didOpen"
	}
	doc := object{"uri": e.uri(name), "version": e.versions[name], "text": text}
	e.check(writeMessage(e.out, object{"method": method, "params": object{"textDocument": doc, "contentChanges": []object{{"text": text}}}}))
	return e.await(func(r reply) bool { return r.Params.URI == e.uri(name) && r.Params.Version == e.versions[name] }).Params.Diagnostics
}

// ask sends a request for the position of the bar in marked, and returns the result as JSON.
func (e *editor) ask(method, name, marked string) string {
	before, after, _ := strings.Cut(marked, "|")
	e.edit(name, before+after)
	return string(e.call("textDocument/"+method, object{"textDocument": object{"uri": e.uri(name)}, "position": source(before).position(len(before))}).Result)
}

const (
	testSource = "@source(\"file://orders.csv\")\n\n"
	testSink   = "\n\n@sink(\"file://out.csv\")\n\n@dlq(\"file://bad.jsonl\")\n"
)

func withStep(step string) string { return testSource + step + testSink }

func withQuery(query string) string {
	return withStep("@step(\"sql\")\n\"\"\"\n" + query + "\n\"\"\"")
}

func TestDiagnostics(t *testing.T) {
	t.Parallel()
	e := newEditor(t)
	expect := func(got []diagnostic, line, character int, message string) {
		t.Helper()
		for _, d := range got {
			if d.Range.Start == (position{line, character}) && strings.Contains(d.Message, message) {
				return
			}
		}
		t.Errorf("got %+v, want %q at %d:%d", got, message, line, character)
	}
	expect(e.edit("p.dsl", withQuery("SELECT '😀',\u00a0amont FROM orders")), 4, 13, `hint: did you mean`)
	if got := e.edit("p.dsl", withQuery("SELECT amount FROM orders")); got == nil || len(got) > 0 {
		t.Errorf("got %+v, want an empty list", got)
	}
	expect(e.edit("alone.sql", "SELECT ${p};\r\nEXPLAIN SELECT nope FROM orders"), 1, 15, "nope")

	pipeline := withStep("@step(\"limit\", n=1, name=few)\n\n@step(\"sql\", file=\"unsaved.sql\")")
	e.write("q.dsl", pipeline)
	expect(e.edit("unsaved.sql", "SELECT nope FROM few"), 0, 7, "nope")
	expect(e.edit("q.dsl", pipeline), 4, 19, "unsaved.sql:1:8")
}

func TestRequests(t *testing.T) {
	for name, tt := range map[string]struct{ method, file, marked, want string }{
		"annotation":         {"completion", "p.dsl", "@sou|", `"label":"source"`},
		"step":               {"completion", "p.dsl", withStep(`@step("fil|`), `"label":"filter"`},
		"key":                {"completion", "p.dsl", withStep(`@step("filter", wh|)`), `"newText":"where="`},
		"stream":             {"completion", "p.dsl", withStep(`@step("filter", from=|)`), `"label":"orders"`},
		"in an open string":  {"completion", "p.dsl", withStep(`@step("filter", where="len(shop) < am|`), `"label":"amount"`},
		"in a broken query":  {"completion", "p.dsl", withQuery("SELECT o.| FROM orders o WHERE"), `"label":"amount"`},
		"column of read":     {"completion", "p.dsl", withQuery("SELECT am| FROM read('orders.csv')"), `"label":"amount"`},
		"table of a file":    {"completion", "q.sql", "SELECT * FROM |", `"label":"orders"`},
		"columns of a block": {"hover", "p.dsl", withStep(`@step("der|ive", double="amount * 2")`), `double  int64`},
		"column in a step":   {"hover", "p.dsl", withStep(`@step("filter", where="am|ount > 1")`), `text\namount  int64`},
		"alias":              {"hover", "p.dsl", withQuery("SELECT count(*) AS |n FROM orders"), `n  int64`},
		"table":              {"hover", "q.sql", "SELECT 1 FROM ord|ers", `shop    string`},
		"format a pipeline":  {"formatting", "p.dsl", withQuery("select shop from orders"), `\n  SELECT shop\n  FROM orders\n`},
		"format a file":      {"formatting", "q.sql", "select shop from orders", `"SELECT shop\nFROM orders\n"`},
		"keep broken text":   {"formatting", "p.dsl", `  @step("`, `[]`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := newEditor(t).ask(tt.method, tt.file, tt.marked); !strings.Contains(got, tt.want) {
				t.Errorf("got %s, want %s", got, tt.want)
			}
		})
	}
}

func TestColumnsSurviveAnErrorAbove(t *testing.T) {
	t.Parallel()
	e := newEditor(t)
	e.edit("p.dsl", withStep(`@step("derive", twice="amount * 2")`))
	broken := strings.Replace(withStep("@step(\"derive\", twice=\"amount * 2\")\n\n@step(\"sort\", by=[tw|])"), "orders.csv", "order.csv", 1)
	if got := e.ask("completion", "p.dsl", broken); !strings.Contains(got, `"label":"twice"`) {
		t.Errorf("got %s", got)
	}
}

func TestInvalidMessages(t *testing.T) {
	e := newEditor(t)
	_, err := io.WriteString(e.out, "Content-Length: 1\r\n\r\n{")
	e.check(err)
	got := [...]int{e.await(func(reply) bool { return true }).Error.Code, e.call("nope", nil).Error.Code, e.call("textDocument/hover", nil).Error.Code}
	if want := [...]int{codeParseError, codeMethodNotFound, codeInvalidParams}; got != want {
		t.Errorf("got the codes %v, want %v", got, want)
	}
	if err := Serve(t.Context(), strings.NewReader("Content-Length: -1\r\n\r\n"), io.Discard); err == nil {
		t.Error("a negative length was accepted")
	}
}

// No text or position causes a panic.
func FuzzDocument(f *testing.F) {
	f.Add(withQuery("SELECT '😀' FROM orders"), 4, 9)
	f.Add(withStep(`@step("filter", where="\`), 2, 99)
	f.Fuzz(func(_ *testing.T, text string, line, character int) {
		for _, path := range []string{"p.dsl", "q.sql"} {
			d := &document{path: path}
			d.setText(strings.ToValidUTF8(text, "")) // as after JSON decoding
			offset := d.text.offset(position{line, character})
			d.complete(offset)
			d.hover(offset)
			d.format()
		}
	})
}
