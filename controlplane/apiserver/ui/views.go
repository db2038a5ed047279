package ui

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"

	g "maragu.dev/gomponents"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

//go:embed static
var files embed.FS

// views are the files that pages load.
type views struct {
	static map[string]staticFile // by name
}

type staticFile struct {
	data    []byte
	version string // a part of its digest
}

func newViews() (*views, error) {
	const op = "read the web page's files"
	v := &views{static: map[string]staticFile{}}
	all, err := fs.Glob(files, "static/*")
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	for _, name := range all {
		data, err := files.ReadFile(name)
		if err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
		sum := sha256.Sum256(data)
		v.static[path.Base(name)] = staticFile{data, hex.EncodeToString(sum[:6])}
	}
	return v, nil
}

// address is where a page loads a file from. It changes with the content.
func (v *views) address(name string) string {
	return "/ui/static/" + name + "?v=" + v.static[name].version
}

// frame is what is around every page.
type frame struct {
	Title  string
	Who    *v1.WhoAmIResponse // nil: nobody has logged in
	Search string             // the text in the search box
}

func (s *session) frame(title string) frame {
	if s == nil {
		return frame{Title: title}
	}
	return frame{Title: title, Who: s.who}
}

// destination is a page that every page leads to.
type destination struct{ Title, Href string }

// places are those that are of use to who has logged in. Whether somebody may see a page, its RPCs decide.
func (f frame) places() []destination {
	out := []destination{{"Runs", "/ui/"}, {"Datasets", "/ui/datasets"}, {"Queue", "/ui/queue"}, {"Herds", "/ui/herds"}, {"Nodes", "/ui/nodes"}}
	if f.Who.GetRole() == "operator" {
		out = append(out, destination{"Control nodes", "/ui/control"}, destination{"Certificates", "/ui/certificates"},
			destination{"Events", "/ui/events"}, destination{"Audit log", "/ui/audit"})
	}
	return out
}

// render makes HTML. Nothing of it is sent before all of it is made.
func render(n g.Node) ([]byte, error) {
	var b bytes.Buffer
	if err := n.Render(&b); err != nil {
		return nil, errs.E(errs.Internal, "make a page", "%w", err)
	}
	return b.Bytes(), nil
}

// show answers with a page.
func (p *Pages) show(w http.ResponseWriter, code int, f frame, content ...g.Node) {
	page, err := render(p.views.page(f, content...))
	if err != nil {
		p.o.Log.Error("a page cannot be made", "err", err)
		http.Error(w, "This page cannot be shown; the log of the control node says why.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	// The browser may be gone, and there is nobody to tell.
	_, _ = w.Write(page)
}

// static serves a file that pages load. Its address changes with its content, so browsers keep it.
func (p *Pages) static(w http.ResponseWriter, r *http.Request) {
	// A browser opens extra connections for these files. Nobody authenticates on them, so left open they would use up
	// the share of the company's address.
	w.Header().Set("Connection", "close")
	name := r.PathValue("name")
	f, ok := p.views.static[name]
	if !ok {
		http.NotFound(w, r)
		return
	}
	if r.URL.Query().Get("v") == f.version {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	if strings.HasSuffix(name, ".js") {
		w.Header().Set("Content-Type", "text/javascript; charset=utf-8") // whatever the node's table of types says
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(f.data))
}
