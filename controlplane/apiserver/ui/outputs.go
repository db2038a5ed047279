package ui

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/firstrows"
	"github.com/runink/runink/internal/data/spreadsheet"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/plan"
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

// plainCSV reports whether each part of a sink is a plain CSV file that a spreadsheet can open.
func plainCSV(sink *v1.RunBlock) bool {
	return sink.GetFormat() == "csv" && sink.GetCompression() == "" && !sink.GetPartitioned() && !sink.GetConnector()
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
	var b bytes.Buffer
	err := p.download(ctx, run, part, sampleRows, func(m *v1.DownloadBlobResponse) error {
		s.masked = m.GetMaskedColumns()
		b.Write(m.GetData())
		if b.Len() >= headBytes {
			return io.EOF
		}
		return nil
	})
	return b.Bytes()[:min(b.Len(), headBytes)], err
}

// download calls onChunk for each chunk of a part, and stops early if onChunk returns io.EOF. A viewer may receive a
// masked copy. maxRows limits the number of rows in that copy, and 0 means no limit.
func (p *Pages) download(ctx context.Context, run string, part *v1.OutputPart, maxRows int64, onChunk func(*v1.DownloadBlobResponse) error) error {
	s, err := p.blobs.Download(ctx, &v1.DownloadBlobRequest{Digest: part.GetDigest(), Run: run, AcceptMasked: true, MaxRows: maxRows})
	for err == nil {
		var m *v1.DownloadBlobResponse
		if m, err = s.Recv(); err == nil {
			err = onChunk(m)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return rpcError("read output", err)
}

// sendPart sends a part as a file download.
func (p *Pages) sendPart(w http.ResponseWriter, r *http.Request, s *session) error {
	run, o, err := p.outputOf(r, s)
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(r.PathValue("part"))
	if err != nil || n < 1 || n > len(o.GetParts()) {
		return errs.E(errs.NotFound, "", "output %s has %d parts; part %q does not exist", o.GetBlock(), len(o.GetParts()), r.PathValue("part"))
	}
	part := o.GetParts()[n-1]
	var dst io.Writer = w
	var sheet *spreadsheet.Writer
	if sink := sinkOf(run, o); r.URL.Query().Has("spreadsheet") {
		if !plainCSV(sink) {
			return errs.E(errs.Invalid, "", "output %s is not a plain CSV file", o.GetBlock()).WithHint("download the original file and import its cells as text")
		}
		sheet = spreadsheet.NewWriter(w, cmp.Or(sink.GetDelimiter(), ",")[0])
		dst = sheet
	}
	rc := http.NewResponseController(w)
	started := false
	err = p.download(s.ctx, run.GetId(), part, 0, func(m *v1.DownloadBlobResponse) error {
		if !started {
			started = true
			h := w.Header()
			h.Set("Content-Type", "application/octet-stream")
			name := fileName(o, n)
			if len(m.GetMaskedColumns()) > 0 {
				name = "masked-" + name
			} else if sheet == nil {
				h.Set("Content-Length", strconv.FormatInt(part.GetBytes(), 10))
			}
			h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
		}
		if err := rc.SetWriteDeadline(time.Now().Add(p.o.Write)); err != nil {
			return errs.E(errs.Internal, "send output", "%w", err)
		}
		_, err := dst.Write(m.GetData())
		return err
	})
	if err == nil && sheet != nil {
		err = sheet.Close()
	}
	if err != nil && started {
		panic(http.ErrAbortHandler) // abort, so that the browser sees that the file is incomplete
	}
	return err
}

// fileName returns the name under which a part is saved: the output's file name, plus the part number if there are
// several parts.
func fileName(o *v1.RunOutput, part int) string {
	_, uriPath, _ := strings.Cut(o.GetUri(), "://") // everything after the scheme is a path; there is no host
	uriPath, _, _ = strings.Cut(uriPath, "?")
	name := path.Base(uriPath)
	if name == "." || name == "/" {
		name = o.GetBlock()
	} else if strings.HasPrefix(o.GetUri(), plan.TableScheme) {
		name += ".parquet"
	}
	if len(o.GetParts()) == 1 {
		return name
	}
	ext := path.Ext(name)
	return fmt.Sprintf("%s-%d%s", strings.TrimSuffix(name, ext), part, ext)
}

func partList(run *v1.Run, o *v1.RunOutput) g.Node {
	var items g.Group
	plain := plainCSV(sinkOf(run, o))
	for i, part := range o.GetParts() {
		href := fmt.Sprintf("%s/outputs/%s/%d", runURL(run.GetId()), url.PathEscape(o.GetBlock()), i+1)
		items = append(items, h.Li(h.A(h.Href(href), g.Attr("download"), g.Text(fileName(o, i+1))), g.Text(", "+rowCount(part.GetRows())+", "+units.HumanSize(part.GetBytes())),
			g.If(plain, g.Group{g.Text("; "), h.A(h.Href(href+"?spreadsheet"), g.Attr("download"), g.Text("for a spreadsheet"))})))
	}
	return g.Group{
		h.H2(g.Text("Download")), h.Ul(items),
		g.If(plain, mutedText("Spreadsheets evaluate a cell that begins with `=`, `+`, `-` or `@` as a formula. In the spreadsheet version of the file, such cells are prefixed with an apostrophe.")),
		mutedText("In a terminal: `runink artifact get " + run.GetId() + "/" + o.GetBlock() + "`"),
	}
}
