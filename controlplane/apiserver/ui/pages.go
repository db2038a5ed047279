package ui

import (
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/firstrows"
)

// Options are what the pages need; all are required.
type Options struct {
	// API reaches the gRPC server. It must be a connection on which a caller is known by
	// "authorization" in the metadata alone, and on which streams reach the leader.
	API grpc.ClientConnInterface
	// Call is how long an RPC may take that is no stream; Write is how long a browser may take
	// to accept one piece of an answer.
	Call, Write time.Duration
	Log         *slog.Logger
	// Address returns the cluster's outside address, or "" if none is set.
	Address func(context.Context) (string, error)
	// FirstRows reads a blob in a binary format. The page calls it only for a blob that the reader has just downloaded from.
	FirstRows func(ctx context.Context, digest string, req firstrows.Request) (firstrows.Table, error)
	// Known is told of each request of somebody who has logged in; nil: nobody is.
	Known func(context.Context)
}

// Pages serves /ui/. Safe for concurrent use.
type Pages struct {
	o           Options
	runs        v1.RunServiceClient
	who         v1.IdentityServiceClient
	blobs       v1.ArtifactServiceClient
	nodes       v1.NodeServiceClient
	cluster     v1.ClusterServiceClient
	governance  v1.GovernanceServiceClient
	catalog     v1.CatalogServiceClient
	annotations v1.AnnotationServiceClient
	herds       v1.HerdServiceClient
	happened    v1.EventServiceClient
	audit       v1.AuditServiceClient
	mux         *http.ServeMux
	cross       *http.CrossOriginProtection
	views       *views
	ways        []loginWay
	login       v1.LoginServiceClient
	feeds       feeds
	forms       *bounded.Places // of large ones, by address
}

// New makes the pages.
//
// Errors: Internal if an embedded file cannot be read.
func New(o Options) (*Pages, error) {
	views, err := newViews()
	if err != nil {
		return nil, err
	}
	api := caller{o.API, o.Call}
	p := &Pages{
		o: o, runs: v1.NewRunServiceClient(api), who: v1.NewIdentityServiceClient(api), login: v1.NewLoginServiceClient(api), blobs: v1.NewArtifactServiceClient(api),
		nodes: v1.NewNodeServiceClient(api), cluster: v1.NewClusterServiceClient(api),
		governance: v1.NewGovernanceServiceClient(api), catalog: v1.NewCatalogServiceClient(api), herds: v1.NewHerdServiceClient(api),
		annotations: v1.NewAnnotationServiceClient(api), happened: v1.NewEventServiceClient(api), audit: v1.NewAuditServiceClient(api),
		mux: http.NewServeMux(), cross: http.NewCrossOriginProtection(), views: views, forms: bounded.NewPlaces(largeForms, largeFormsEach),
	}
	p.mux.HandleFunc("GET /ui/static/{name}", p.static)
	p.mux.HandleFunc("GET /ui/login", p.loginForm)
	p.mux.HandleFunc("POST /ui/login", p.loginByKey)
	p.mux.HandleFunc("GET /ui/login/company", p.toProvider)
	p.mux.HandleFunc("GET /ui/login/back", p.fromProvider)
	p.mux.HandleFunc("POST /ui/logout", p.logout)
	p.mux.HandleFunc("GET /ui/{$}", p.member(p.listRuns))
	p.mux.HandleFunc("GET /ui/search", p.member(p.search))
	p.mux.HandleFunc("GET /ui/datasets", p.member(p.listDatasets))
	p.mux.HandleFunc("GET /ui/datasets/edit", p.member(p.askEdit))
	p.mux.HandleFunc("POST /ui/datasets/edit", p.member(p.saveEdit))
	p.mux.HandleFunc("GET /ui/annotations", p.member(p.listAnnotations))
	p.mux.HandleFunc("GET /ui/lineage", p.member(p.showDataset))
	p.mux.HandleFunc("GET /ui/certificates", p.member(p.listCertificates))
	p.mux.HandleFunc("GET /ui/nodes", p.member(p.listNodes))
	p.mux.HandleFunc("GET /ui/queue", p.member(p.showQueue))
	p.mux.HandleFunc("GET /ui/herds", p.member(p.listHerds))
	p.mux.HandleFunc("GET /ui/control", p.member(p.listControl))
	p.mux.HandleFunc("GET /ui/events", p.member(p.showEvents))
	p.mux.HandleFunc("GET /ui/events/live", p.member(p.followEvents))
	p.mux.HandleFunc("GET /ui/audit", p.member(p.showAudit))
	p.mux.HandleFunc("GET /ui/runs/{id}", p.member(p.showRun))
	p.mux.HandleFunc("GET /ui/runs/{id}/live", p.member(p.followRun))
	p.mux.HandleFunc("GET /ui/runs/{id}/logs", p.member(p.showLogs))
	p.mux.HandleFunc("GET /ui/runs/{id}/logs/live", p.member(p.followLogs))
	p.mux.HandleFunc("GET /ui/runs/{id}/logs/text", p.member(p.textLogs))
	p.mux.HandleFunc("GET /ui/runs/{id}/outputs/{block}", p.member(p.showOutput))
	p.mux.HandleFunc("GET /ui/runs/{id}/outputs/{block}/{part}", p.member(p.sendPart))
	p.mux.HandleFunc("GET /ui/runs/{id}/lineage", p.member(p.showLineage))
	p.mux.HandleFunc("POST /ui/runs/{id}/cancel", p.member(p.cancelRun))
	p.mux.HandleFunc("GET /ui/runs/{id}/again", p.member(p.askAgain))
	p.mux.HandleFunc("POST /ui/runs/{id}/again", p.member(p.runAgain))
	p.mux.HandleFunc("/ui/", func(w http.ResponseWriter, r *http.Request) {
		p.fail(w, nil, errs.E(errs.NotFound, "", "there is no page at %s", r.URL.Path).WithHint("the list of runs is at /ui/"))
	})
	p.ways = []loginWay{p.company}
	return p, nil
}

// policy lets the browser load and run only what this package serves, and lets no other site
// show these pages in a frame.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// mostForm is the size of a form in bytes: the parameters of a run, of which a byte may take three.
const mostForm = 512 << 10

// Forms above smallForm bytes are received only so many at once, and from one address. Anybody can send one.
const smallForm, largeForms, largeFormsEach = 16 << 10, 64, 8

// patience is how many RPCs a page makes at most, one after the other.
const patience = 7

// ServeHTTP implements http.Handler.
func (p *Pages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	rc := http.NewResponseController(w)
	if err := rc.SetWriteDeadline(time.Now().Add(patience*p.o.Call + p.o.Write)); err != nil {
		p.o.Log.Warn("cannot limit the time for an answer", "err", err)
		panic(http.ErrAbortHandler)
	}
	if err := p.cross.Check(r); err != nil {
		p.fail(w, nil, errs.E(errs.Denied, "", "this request comes from the page of another site").WithHint("open /ui/ and do it there"))
		return
	}
	if r.Method == http.MethodPost {
		if err := p.readForm(w, r, rc); err != nil {
			p.fail(w, nil, err)
			return
		}
	}
	if query, err := url.QueryUnescape(r.URL.RawQuery); err != nil || !utf8.ValidString(r.URL.Path+"?"+query) {
		p.fail(w, nil, errs.E(errs.Invalid, "", "the address is not encoded as UTF-8").WithHint("open /ui/ and use its forms"))
		return
	}
	p.prolong(w, r)
	p.mux.ServeHTTP(w, r)
}

// readForm reads a form in the time of one write. The limit ends with it: the server notices by reading on
// that a browser is gone, and would take a limit that passes for that.
func (p *Pages) readForm(w http.ResponseWriter, r *http.Request, rc *http.ResponseController) error {
	const op = "read the form"
	if r.ContentLength < 0 || r.ContentLength > smallForm {
		leave, ok := p.forms.TryTake(bounded.Sender(r))
		if !ok {
			w.Header().Set("Connection", "close")
			return errs.E(errs.Unavailable, op, "too many large forms are being sent at once").WithHint("go back and send it again")
		}
		defer leave()
	}
	if err := rc.SetReadDeadline(time.Now().Add(p.o.Write)); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	r.Body = http.MaxBytesReader(w, r.Body, mostForm)
	if err := r.ParseForm(); err != nil {
		return errs.E(errs.Invalid, op, "the form cannot be read: %w", err).WithHint("go back and send it again")
	}
	r.Body = http.NoBody // FormValue would read a body of another type, such as multipart
	if err := rc.SetReadDeadline(time.Time{}); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return nil
}

// caller gives every RPC that is no stream a time limit, and every error its kind and hint.
type caller struct {
	grpc.ClientConnInterface
	limit time.Duration
}

// Invoke implements grpc.ClientConnInterface.
func (c caller) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	return meant(method, c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...))
}
