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

// assets holds the static files that pages load.
type assets struct {
	static map[string]staticFile // keyed by file name
}

type staticFile struct {
	data    []byte
	version string // a prefix of the file's digest
}

func newAssets() (*assets, error) {
	const op = "read the web UI's static files"
	v := &assets{static: map[string]staticFile{}}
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

// url returns the URL of a static file. The URL changes when the file's content changes.
func (v *assets) url(name string) string {
	return "/ui/static/" + name + "?v=" + v.static[name].version
}

// frame holds the data for the layout that surrounds every page.
type frame struct {
	Title  string
	Who    *v1.WhoAmIResponse // nil if no user is logged in
	Search string             // the text in the search box
}

func (s *session) frame(title string) frame {
	if s == nil {
		return frame{Title: title}
	}
	return frame{Title: title, Who: s.who}
}

// navLink is an entry in the navigation bar.
type navLink struct{ Title, Href string }

// navLinks returns the navigation entries that are useful to the logged-in user. Access to a page is enforced by its
// RPCs, not by this list.
func (f frame) navLinks() []navLink {
	out := []navLink{
		{"Runs", "/ui/"},
		{"Pipelines", "/ui/pipelines"},
		{"Tables", "/ui/tables"},
		{"Datasets", "/ui/datasets"},
		{"Queue", "/ui/queue"},
		{"Herds", "/ui/herds"},
		{"Cluster", "/ui/cluster"},
		{"Nodes", "/ui/nodes"},
	}
	if f.Who.GetRole() == "operator" {
		out = append(out, navLink{"Health", "/ui/health"}, navLink{"Control nodes", "/ui/control"}, navLink{"Certificates", "/ui/certificates"},
			navLink{"Events", "/ui/events"}, navLink{"Audit log", "/ui/audit"})
	}
	return out
}

// render renders n into a buffer, so that nothing is sent unless all of it renders successfully.
func render(n g.Node) ([]byte, error) {
	var b bytes.Buffer
	if err := n.Render(&b); err != nil {
		return nil, errs.E(errs.Internal, "render page", "%w", err)
	}
	return b.Bytes(), nil
}

// show writes a page as the response.
func (p *Pages) show(w http.ResponseWriter, code int, f frame, content ...g.Node) {
	page, err := render(p.assets.page(f, content...))
	if err != nil {
		p.o.Log.Error("cannot render page", "err", err)
		http.Error(w, "This page cannot be displayed. See the control node's log for details.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	// A write error means that the browser has disconnected, so it cannot be reported.
	_, _ = w.Write(page)
}

// static serves a static file. The file's URL changes with its content, so browsers may cache it indefinitely.
func (p *Pages) static(w http.ResponseWriter, r *http.Request) {
	// Close the connection after the response. Browsers open extra connections for static files, and those
	// connections are never authenticated. If they stayed open, they would use up the per-address limit that a
	// company's users share.
	w.Header().Set("Connection", "close")
	name := r.PathValue("name")
	f, ok := p.assets.static[name]
	if !ok {
		http.NotFound(w, r)
		return
	}
	if r.URL.Query().Get("v") == f.version {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	if strings.HasSuffix(name, ".js") {
		w.Header().Set("Content-Type", "text/javascript; charset=utf-8") // regardless of the node's MIME type table
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(f.data))
}
