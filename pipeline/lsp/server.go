// Package lsp is the language server for .dsl and .sql files: diagnostics, hover, completion and formatting.
//
// One goroutine owns the documents and answers requests. Another compiles one document at a time, so a slow source
// never delays an answer: requests use the current text, and the columns from the latest compilation.
//
// The server never runs a pipeline and never writes to its directory. It connects to the other systems that a file
// names only when the user saves that file. The package does no work at start-up.
package lsp

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"time"

	"github.com/runink/runink/internal/errs"
)

// typingDelay is how long the text must be unchanged before it is compiled.
const typingDelay = 150 * time.Millisecond

// analysisTimeout keeps a source that does not respond from blocking all diagnostics.
const analysisTimeout = time.Minute

type server struct {
	out                           io.Writer
	writeErr                      error
	documents                     map[string]*document // by URI
	initialized, shutDown, exited bool
	idle                          *time.Timer // fires when stale documents should be compiled
}

// Serve answers an editor until it sends exit, in ends or ctx is done. A read from in may still be pending afterwards.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	const op = "serve editor"
	ctx, cancel := context.WithCancelCause(ctx)
	var running chan *analysis // nil unless an analysis is in progress
	defer func() {
		if cancel(nil); running != nil {
			<-running
		}
	}()
	messages := make(chan []byte)
	go func() { cancel(receive(ctx, bufio.NewReader(in), messages)) }()
	s := &server{out: out, documents: map[string]*document{}, idle: time.NewTimer(0)}
	for s.writeErr == nil && !s.exited {
		idle := s.idle.C
		if running != nil {
			idle = nil
		}
		select {
		case body := <-messages:
			s.handle(body)
		case <-idle:
			running = s.startAnalysis(ctx)
		case a := <-running:
			running = nil
			s.finishAnalysis(a)
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
				return errs.Wrap(op, err)
			}
			return nil
		}
	}
	if s.exited && !s.shutDown {
		return errs.E(errs.Internal, op, "the editor sent exit before shutdown")
	}
	return errs.Wrap(op, s.writeErr)
}

func receive(ctx context.Context, in *bufio.Reader, messages chan<- []byte) error {
	for {
		body, err := readMessage(in)
		if err != nil {
			return err
		}
		select {
		case messages <- body:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *server) send(message object) { s.writeErr = cmp.Or(s.writeErr, writeMessage(s.out, message)) }

func (s *server) handle(body []byte) {
	var r request
	if err := json.Unmarshal(body, &r); err != nil {
		s.send(object{"id": nil, "error": responseError{codeParseError, err.Error()}})
		return
	}
	switch result, failure := s.call(r); {
	case r.ID != nil && failure != nil:
		s.send(object{"id": r.ID, "error": failure})
	case r.ID != nil:
		s.send(object{"id": r.ID, "result": result})
	case failure != nil && failure.Code != codeMethodNotFound:
		s.send(object{"method": "window/logMessage", "params": object{"type": severityError, "message": r.Method + ": " + failure.Message}})
	}
}

func (s *server) call(r request) (any, *responseError) {
	switch {
	case r.Method == "exit":
		s.exited = true
	case s.shutDown:
		return nil, &responseError{codeInvalidRequest, "the server has shut down"}
	case r.Method == "initialize":
		s.initialized = true
		const wholeText = 1
		return object{"serverInfo": object{"name": "runink"}, "capabilities": object{
			"textDocumentSync":           object{"openClose": true, "change": wholeText, "save": true},
			"completionProvider":         object{"triggerCharacters": []string{"@", ".", `"`, "{", "="}},
			"hoverProvider":              true,
			"documentFormattingProvider": true,
		}}, nil
	case !s.initialized:
		return nil, &responseError{codeNotInitialized, "the first request must be initialize"}
	case r.Method == "shutdown":
		s.shutDown = true
	default:
		return s.callOnDocument(r)
	}
	return nil, nil
}

func (s *server) callOnDocument(r request) (result any, _ *responseError) {
	var p documentParams
	method := map[string]func(*document){
		"textDocument/didOpen": func(d *document) { s.edit(d, p.TextDocument.Text, p.TextDocument.Version) },
		"textDocument/didChange": func(d *document) {
			for _, change := range p.ContentChanges {
				s.edit(d, change.Text, p.TextDocument.Version)
			}
		},
		"textDocument/didSave": func(d *document) {
			d.saved = true
			s.invalidate(d, 0)
		},
		"textDocument/didClose": func(d *document) {
			delete(s.documents, d.uri)
			s.publish(d, nil)
			s.invalidate(d, 0)
		},
		"textDocument/completion": func(d *document) { // The items depend on the prefix, so the list is never complete.
			result = object{"isIncomplete": true, "items": d.complete(d.text.offset(p.Position))}
		},
		"textDocument/hover": func(d *document) {
			if text := d.hover(d.text.offset(p.Position)); text != "" {
				result = object{"contents": object{"kind": "markdown", "value": text}}
			}
		},
		"textDocument/formatting": func(d *document) { result = d.format() },
	}[r.Method]
	if method == nil {
		return nil, &responseError{codeMethodNotFound, "unknown method " + r.Method}
	}
	if err := json.Unmarshal(r.Params, &p); err != nil {
		return nil, &responseError{codeInvalidParams, err.Error()}
	}
	uri := p.TextDocument.URI
	if u, err := url.Parse(uri); err == nil && u.Scheme == "file" && r.Method == "textDocument/didOpen" {
		s.documents[uri] = &document{uri: uri, path: u.Path}
	}
	if s.documents[uri] == nil {
		return nil, &responseError{codeInvalidParams, uri + " is not an open file"}
	}
	method(s.documents[uri])
	return result, nil
}

func (s *server) edit(d *document, text string, version int) {
	d.setText(text)
	d.version, d.published, d.saved = version, false, false
	s.invalidate(d, typingDelay)
}

// invalidate schedules the analysis of a document, and of those that may depend on it: a pipeline uses .sql files, and
// a .sql file gets its tables from a pipeline.
func (s *server) invalidate(changed *document, delay time.Duration) {
	for _, d := range s.documents {
		d.stale = d.stale || d == changed || d.isSQL() != changed.isSQL()
	}
	s.idle.Reset(delay)
}

// startAnalysis returns the channel that receives the analysis of one stale document, or nil if none is stale.
func (s *server) startAnalysis(ctx context.Context) chan *analysis {
	var next *document
	buffers := map[string]string{}
	for _, d := range s.documents {
		if buffers[d.path] = string(d.text); d.stale && (next == nil || next.published) {
			next = d
		}
	}
	if next == nil {
		return nil
	}
	a, done := &analysis{document: *next, buffers: buffers}, make(chan *analysis, 1)
	next.stale, next.saved = false, false
	s.idle.Reset(0) // for the other stale documents
	go func() {
		ctx, cancel := context.WithTimeout(ctx, analysisTimeout)
		defer cancel()
		a.run(ctx)
		done <- a
	}()
	return done
}

func (s *server) finishAnalysis(a *analysis) {
	d := s.documents[a.uri]
	if d == nil {
		return
	}
	// Do not replace the diagnostics of a save with partial ones for the same text.
	if d.known = a.known; d.text == a.text && (!a.draft.SkippedSource || !d.published) {
		d.published = true
		s.publish(d, a.diagnostics)
	}
}

func (s *server) publish(d *document, list []diagnostic) {
	s.send(object{"method": "textDocument/publishDiagnostics", "params": object{"uri": d.uri, "version": d.version, "diagnostics": append([]diagnostic{}, list...)}})
}
