package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/spreadsheet"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/units"
)

// partReader reads one part of an output.
type partReader struct {
	stream v1.ArtifactService_DownloadClient
	masked []string // the masked columns, if the content is a viewer's copy
	unread []byte
	err    error
}

// openPart waits for the first bytes of a part. maxRows limits the rows of a masked copy, and 0 means no limit.
func (p *Pages) openPart(ctx context.Context, run string, part *v1.OutputPart, maxRows int64) (*partReader, error) {
	stream, err := p.blobs.Download(ctx, &v1.DownloadBlobRequest{Digest: part.GetDigest(), Run: run, AcceptMasked: true, MaxRows: maxRows})
	if err != nil {
		return nil, rpcError("read output", err)
	}
	r := &partReader{stream: stream}
	r.receive()
	if r.err != nil && !errors.Is(r.err, io.EOF) {
		return nil, r.err
	}
	return r, nil
}

func (r *partReader) receive() {
	m, err := r.stream.Recv()
	switch {
	case err == nil:
		r.masked, r.unread = m.GetMaskedColumns(), m.GetData()
	case errors.Is(err, io.EOF):
		r.err = io.EOF
	default:
		r.err = rpcError("read output", err)
	}
}

// Read implements io.Reader.
func (r *partReader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.receive()
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// isCSVFile reports whether each part of a sink is a CSV file, which people open in a spreadsheet.
func isCSVFile(sink *v1.RunBlock) bool { return sink.GetFormat() == "csv" && !sink.GetPartitioned() }

// sendPart sends a part as a file download. Formulas in a CSV file are escaped, unless the query has the key exact.
func (p *Pages) sendPart(w http.ResponseWriter, r *http.Request, s *session) error {
	run, o, err := p.outputOf(r, s)
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(r.PathValue("part"))
	if err != nil || n < 1 || n > len(o.GetParts()) {
		return errs.E(errs.NotFound, "", "output %s has %d parts; part %q does not exist", o.GetBlock(), len(o.GetParts()), r.PathValue("part"))
	}
	part, sink, isExact := o.GetParts()[n-1], sinkOf(run, o), r.URL.Query().Has("exact")
	if sink == nil && !isExact {
		return errs.E(errs.Unavailable, "", "the format of output %s is unknown, because the run's bundle is currently unavailable", o.GetBlock()).
			WithHint("try again later, or use `runink artifact get`")
	}
	content, err := p.openPart(s.ctx, run.GetId(), part, 0)
	if err != nil {
		return err
	}
	escapes, name := isCSVFile(sink) && !isExact, fileName(o, n)
	if escapes {
		name = uncompressedName(name, sink)
	}
	if len(content.masked) > 0 {
		name = "masked-" + name
	} else if !escapes {
		w.Header().Set("Content-Length", strconv.FormatInt(part.GetBytes(), 10))
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	browser := deadlineWriter{w, p.o.Write}
	if escapes {
		err = copyEscaped(browser, content, sink)
	} else {
		_, err = io.Copy(browser, content)
	}
	if err != nil {
		panic(http.ErrAbortHandler) // abort, so that the browser sees that the file is incomplete
	}
	return nil
}

func copyEscaped(w io.Writer, content io.Reader, sink *v1.RunBlock) error {
	text, err := decompressor(sink.GetCompression(), content)
	if err != nil {
		return err
	}
	sheet := spreadsheet.NewWriter(w, cmp.Or(sink.GetDelimiter(), ",")[0])
	_, err = io.Copy(sheet, text)
	return errors.Join(err, text.Close(), sheet.Close())
}

// deadlineWriter gives the browser a limited time for each write.
type deadlineWriter struct {
	response http.ResponseWriter
	timeout  time.Duration
}

// Write implements io.Writer.
func (w deadlineWriter) Write(p []byte) (int, error) {
	if err := http.NewResponseController(w.response).SetWriteDeadline(time.Now().Add(w.timeout)); err != nil {
		return 0, err
	}
	return w.response.Write(p)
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

func uncompressedName(name string, sink *v1.RunBlock) string {
	if sink.GetCompression() == "" {
		return name
	}
	return strings.TrimSuffix(name, path.Ext(name))
}

func partList(run *v1.Run, o *v1.RunOutput) g.Node {
	var items g.Group
	sink := sinkOf(run, o)
	link := func(href, text string) g.Node { return h.A(h.Href(href), g.Attr("download"), g.Text(text)) }
	for i, part := range o.GetParts() {
		href, name := fmt.Sprintf("%s/outputs/%s/%d", runURL(run.GetId()), url.PathEscape(o.GetBlock()), i+1), fileName(o, i+1)
		facts := g.Text(", " + rowCount(part.GetRows()) + ", " + units.HumanSize(part.GetBytes()))
		if isCSVFile(sink) {
			items = append(items, h.Li(link(href, uncompressedName(name, sink)), facts, g.Text("; "), link(href+"?exact", "exact file")))
		} else {
			items = append(items, h.Li(link(href, name), facts))
		}
	}
	return g.Group{
		h.H2(g.Text("Download")), h.Ul(items),
		g.If(isCSVFile(sink), mutedText("A cell that begins with `=`, `+`, `-` or `@` gets an apostrophe, so that a spreadsheet does not evaluate it. Programs should read the exact file.")),
		mutedText("In a terminal: `runink artifact get " + run.GetId() + "/" + o.GetBlock() + "`"),
	}
}
