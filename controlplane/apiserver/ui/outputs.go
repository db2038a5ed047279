package ui

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/firstrows"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/units"
)

// outputOf returns the run and the output that the request's path names.
func (p *Pages) outputOf(r *http.Request, s *session) (*v1.Run, *v1.RunOutput, error) {
	run, err := p.runOf(r, s)
	if err != nil {
		return nil, nil, err
	}
	for _, o := range run.GetOutputs() {
		if o.GetBlock() == r.PathValue("block") {
			return run, o, nil
		}
	}
	return nil, nil, errs.E(errs.NotFound, "", "run %s has no output %q", run.GetId(), r.PathValue("block")).
		WithHint("see the run's page, which lists the outputs once the run has succeeded")
}

// sinkOf returns the block that wrote an output, or nil if the bundle is unavailable.
func sinkOf(run *v1.Run, o *v1.RunOutput) *v1.RunBlock {
	for _, b := range run.GetBlocks() {
		if b.GetName() == o.GetBlock() {
			return b
		}
	}
	return nil
}

// showOutput shows an output's parts and its first rows.
func (p *Pages) showOutput(w http.ResponseWriter, r *http.Request, s *session) error {
	run, o, err := p.outputOf(r, s)
	if err != nil {
		return err
	}
	sink := sinkOf(run, o)
	rows, err := p.firstRows(s.ctx, run, o, sink)
	if err != nil {
		return err
	}
	stored := !sink.GetConnector()
	p.show(w, http.StatusOK, s.frame(o.GetBlock()+" of "+run.GetName()),
		runBreadcrumbs(run.GetId(), g.Text(o.GetBlock())),
		h.Div(h.Class("title"), h.H1(g.Text(o.GetBlock())),
			h.Span(h.Class("actions"), buttonLink(datasetURL(run.GetHerd()+"/"+o.GetUri(), ""), "Lineage"))),
		h.Dl(h.Class("facts"), fact("Address", g.Text(o.GetUri())), fact("Rows", g.Text(formatCount(o.GetRows()))), g.If(stored, fact("Size", g.Text(units.HumanSize(o.GetBytes()))))),
		h.H2(g.Text("First rows")), rows, g.If(stored && !sink.GetPartitioned(), partList(run, o)))
	return nil
}

// firstRows renders the first rows of an output, or explains how to get them.
func (p *Pages) firstRows(ctx context.Context, run *v1.Run, o *v1.RunOutput, sink *v1.RunBlock) (g.Node, error) {
	name, deadLetters := run.GetId()+"/"+o.GetBlock(), sink.GetKind() == "dlq"
	switch {
	case o.GetRows() == 0:
		return h.P(g.Text("The output has no rows.")), nil
	case o.GetExternal():
		return h.P(g.Text("The cluster keeps no copy of the rows. To see the data in the external system, run `" + overview.ShowCommand(o) + "`.")), nil
	case sink == nil:
		return h.P(g.Text("The output's format is unknown, because the run's bundle is currently unavailable.")), nil
	}
	var s sample
	for _, part := range o.GetParts() {
		if part.GetRows() == 0 {
			continue
		}
		head, err := p.head(ctx, run.GetId(), part, &s)
		if errors.Is(err, errs.Denied) {
			return h.P(g.Text("The rows contain personal data. Only runners and admins of the herd can see them.")), nil
		} else if err != nil {
			return nil, err
		}
		before := len(s.rows)
		if err := p.samplePart(ctx, &s, sink, part, head); err != nil {
			return h.P(h.Class("note failed"), g.Textf("The rows cannot be read: %v. Download the file instead.", err)), nil
		}
		if len(s.rows) == sampleRows || int64(len(s.rows)-before) < part.GetRows() {
			break
		}
	}
	switch {
	case len(s.rows) == 0:
		return h.P(g.Text("The first row is too large to show. Download the file instead.")), nil
	case deadLetters:
		s.columns = slices.DeleteFunc(s.columns, func(c string) bool { return c == "sealed" || c == "layout" })
		return g.Group{s.html(g.Text), mutedText("The content of rejected rows is encrypted. Read it with `runink artifact get " + name + " --open`.")}, nil
	}
	return g.Group{
		s.html(func(c string) g.Node {
			return h.A(h.Href(datasetURL(run.GetHerd()+"/"+o.GetUri(), c)), h.Title("Lineage of this column"), g.Text(c))
		}),
		g.If(len(s.masked) > 0, mutedText("Personal data is masked, including in downloads: "+strings.Join(s.masked, ", ")+". Runners and admins of the herd see it unmasked.")),
		g.If(sink.GetPartitioned(), mutedText("These rows are from the first of many files. Fetch all files with `runink artifact get "+name+" -o DIR`.")),
		g.If(sink.GetConnector(), mutedText("These are the rows that the run sent. To see the data in the external system, run `runink show ADDRESS`.")),
	}, nil
}

// samplePart adds rows from a part to s. head holds the part's first bytes. A part of a partitioned output is a tar
// archive.
func (p *Pages) samplePart(ctx context.Context, s *sample, sink *v1.RunBlock, part *v1.OutputPart, head []byte) error {
	req := firstrows.Request{Format: sink.GetFormat(), Size: part.GetBytes(), Rows: sampleRows - len(s.rows), Columns: sampleColumns + 1, Width: sampleCell + 1}
	digest := part.GetDigest()
	if len(s.masked) > 0 { // head is a complete, masked file of the first rows; the stored file is unmasked and must not be read
		digest, req.Content, req.Size = "", append([]byte{}, head...), int64(len(head))
	}
	wholePart := req
	if sink.GetPartitioned() {
		r := bytes.NewReader(head)
		first, err := tar.NewReader(r).Next()
		if err != nil {
			return err
		}
		req.Offset, req.Size = r.Size()-int64(r.Len()), first.Size
		head = head[req.Offset:][:min(first.Size, int64(r.Len()))]
	}
	if sink.GetKind() != "sink" || isText(req.Format) {
		return s.read(sink, head[:min(len(head), sampleBytes)])
	}
	ctx, cancel := context.WithTimeout(ctx, p.o.Call)
	defer cancel()
	t, err := p.o.FirstRows(ctx, digest, req)
	if err != nil && sink.GetPartitioned() { // A large file has several entries. Finding them takes a pass over the archive.
		wholePart.IsArchive = true
		t, err = p.o.FirstRows(ctx, digest, wholePart)
	}
	s.add(t)
	return err
}

// headBytes is how much of a part is downloaded for a sample. It allows for a tar header in front of sampleBytes of
// the archive's first file.
const headBytes = sampleBytes + 16<<10

// head downloads the first bytes of a part, and records in s which columns are masked.
func (p *Pages) head(ctx context.Context, run string, part *v1.OutputPart, s *sample) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, p.o.Call)
	defer cancel() // also cancels the rest of the stream
	content, err := p.openPart(ctx, run, part, sampleRows)
	if err != nil {
		return nil, err
	}
	s.masked = content.masked
	return io.ReadAll(io.LimitReader(content, headBytes))
}
