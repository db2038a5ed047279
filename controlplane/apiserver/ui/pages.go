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
	"github.com/runink/runink/internal/data/firstrows"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Options configures the web UI. Fields are required unless noted.
type Options struct {
	// API is the connection to the gRPC server. On this connection, the caller must be identified only by the
	// "authorization" metadata, and streams must reach the leader.
	API grpc.ClientConnInterface
	// Call is the timeout for a unary RPC. Write is the timeout for the browser to accept one write of a response.
	Call, Write time.Duration
	Log         *slog.Logger
	// Address returns the cluster's external address, or "" if none is set.
	Address func(context.Context) (string, error)
	// FirstRows reads a blob in a binary format. The UI calls it only after it has downloaded the start of the same
	// blob on the user's behalf.
	FirstRows func(ctx context.Context, digest string, req firstrows.Request) (firstrows.Table, error)
	// Plan returns the plan of a bundle. The UI calls it only with the digest of a schedule that it has read on the
	// user's behalf. The digest that a viewer gets may give a plan with a note as its Text.
	Plan func(ctx context.Context, herd, digest string) (*plan.Plan, error)
	// RecentHealth returns a shared report that only operators may see, or nil if none is ready.
	RecentHealth func(context.Context) *v1.HealthReport
	// OnAuthenticated is called for each request from a logged-in user. It may be nil.
	OnAuthenticated func(context.Context)
}

// Pages serves /ui/. It is safe for concurrent use.
type Pages struct {
	o            Options
	runs         v1.RunServiceClient
	identity     v1.IdentityServiceClient
	blobs        v1.ArtifactServiceClient
	nodes        v1.NodeServiceClient
	cluster      v1.ClusterServiceClient
	governance   v1.GovernanceServiceClient
	catalog      v1.CatalogServiceClient
	annotations  v1.AnnotationServiceClient
	herds        v1.HerdServiceClient
	events       v1.EventServiceClient
	audit        v1.AuditServiceClient
	jobs         v1.JobServiceClient
	utilization  v1.UtilizationServiceClient
	machines     v1.MachineServiceClient
	power        v1.PowerServiceClient
	health       v1.HealthServiceClient
	schedules    v1.ScheduleServiceClient
	tables       v1.TableServiceClient
	mux          *http.ServeMux
	crossOrigin  *http.CrossOriginProtection
	assets       *assets
	loginMethods []loginMethod
	login        v1.LoginServiceClient
	feeds        feeds
	forms        *bounded.Slots // slots for large forms, counted per address
}

// New returns the web UI's handler.
//
// Errors: Internal if an embedded file cannot be read.
func New(o Options) (*Pages, error) {
	static, err := newAssets()
	if err != nil {
		return nil, err
	}
	api := apiConn{o.API, o.Call}
	p := &Pages{
		o: o, runs: v1.NewRunServiceClient(api), identity: v1.NewIdentityServiceClient(api), login: v1.NewLoginServiceClient(api), blobs: v1.NewArtifactServiceClient(api),
		nodes: v1.NewNodeServiceClient(api), cluster: v1.NewClusterServiceClient(api), health: v1.NewHealthServiceClient(api),
		governance: v1.NewGovernanceServiceClient(api), catalog: v1.NewCatalogServiceClient(api), herds: v1.NewHerdServiceClient(api),
		annotations: v1.NewAnnotationServiceClient(api), events: v1.NewEventServiceClient(api), audit: v1.NewAuditServiceClient(api),
		jobs: v1.NewJobServiceClient(api), utilization: v1.NewUtilizationServiceClient(api), machines: v1.NewMachineServiceClient(api), power: v1.NewPowerServiceClient(api),
		schedules: v1.NewScheduleServiceClient(api), tables: v1.NewTableServiceClient(api),
		mux: http.NewServeMux(), crossOrigin: http.NewCrossOriginProtection(), assets: static, forms: bounded.NewSlots(maxLargeForms, maxLargeFormsPerAddress),
	}
	p.mux.HandleFunc("GET /ui/static/{name}", p.static)
	p.mux.HandleFunc("GET /ui/login", p.loginForm)
	p.mux.HandleFunc("POST /ui/login", p.loginByKey)
	p.mux.HandleFunc("GET /ui/login/company", p.beginOIDCLogin)
	p.mux.HandleFunc("GET /ui/login/back", p.finishOIDCLogin)
	p.mux.HandleFunc("POST /ui/logout", p.logout)
	p.mux.HandleFunc("GET /ui/{$}", p.requireLogin(p.listRuns))
	p.mux.HandleFunc("GET /ui/search", p.requireLogin(p.search))
	p.mux.HandleFunc("GET /ui/pipelines", p.requireLogin(p.listPipelines))
	p.mux.HandleFunc("GET /ui/pipeline", p.requireLogin(p.showPipeline))
	p.mux.HandleFunc("GET /ui/pipeline/backfill", p.requireLogin(p.showBackfillForm))
	p.mux.HandleFunc("POST /ui/pipeline/backfill", p.requireLogin(p.submitBackfill))
	p.mux.HandleFunc("POST /ui/pipeline/backfill/stop", p.requireLogin(p.stopBackfill))
	p.mux.HandleFunc("GET /ui/tables", p.requireLogin(p.showTables))
	p.mux.HandleFunc("GET /ui/datasets", p.requireLogin(p.listDatasets))
	p.mux.HandleFunc("GET /ui/datasets/edit", p.requireLogin(p.showEditForm))
	p.mux.HandleFunc("POST /ui/datasets/edit", p.requireLogin(p.saveEdit))
	p.mux.HandleFunc("GET /ui/annotations", p.requireLogin(p.listAnnotations))
	p.mux.HandleFunc("GET /ui/lineage", p.requireLogin(p.showDataset))
	p.mux.HandleFunc("GET /ui/certificates", p.requireLogin(p.listCertificates))
	p.mux.HandleFunc("GET /ui/nodes", p.requireLogin(p.listNodes))
	p.mux.HandleFunc("GET /ui/nodes/{name}", p.requireLogin(p.showNode))
	p.mux.HandleFunc("GET /ui/nodes/{name}/power", p.requireLogin(p.showPower))
	p.mux.HandleFunc("GET /ui/health", p.serveHealth)
	p.mux.HandleFunc("GET /ui/cluster", p.requireLogin(p.showDashboard))
	p.mux.HandleFunc("GET /ui/jobs/{id}", p.requireLogin(p.showJob))
	p.mux.HandleFunc("GET /ui/jobs/{id}/script", p.requireLogin(p.showScript))
	p.mux.HandleFunc("GET /ui/queue", p.requireLogin(p.showQueue))
	p.mux.HandleFunc("GET /ui/herds", p.requireLogin(p.listHerds))
	p.mux.HandleFunc("GET /ui/control", p.requireLogin(p.listControl))
	p.mux.HandleFunc("GET /ui/events", p.requireLogin(p.showEvents))
	p.mux.HandleFunc("GET /ui/events/live", p.requireLogin(p.followEvents))
	p.mux.HandleFunc("GET /ui/audit", p.requireLogin(p.showAudit))
	p.mux.HandleFunc("GET /ui/runs/{id}", p.requireLogin(p.showRun))
	p.mux.HandleFunc("GET /ui/runs/{id}/live", p.requireLogin(p.followRun))
	p.mux.HandleFunc("GET /ui/runs/{id}/logs", p.requireLogin(p.showLogs))
	p.mux.HandleFunc("GET /ui/runs/{id}/logs/live", p.requireLogin(p.followLogs))
	p.mux.HandleFunc("GET /ui/runs/{id}/logs/text", p.requireLogin(p.textLogs))
	p.mux.HandleFunc("GET /ui/runs/{id}/outputs/{block}", p.requireLogin(p.showOutput))
	p.mux.HandleFunc("GET /ui/runs/{id}/outputs/{block}/{part}", p.requireLogin(p.sendPart))
	p.mux.HandleFunc("GET /ui/runs/{id}/lineage", p.requireLogin(p.showLineage))
	p.mux.HandleFunc("POST /ui/runs/{id}/cancel", p.requireLogin(p.cancelRun))
	p.mux.HandleFunc("GET /ui/runs/{id}/again", p.requireLogin(p.showRerunForm))
	p.mux.HandleFunc("POST /ui/runs/{id}/again", p.requireLogin(p.submitRerun))
	p.mux.HandleFunc("/ui/", func(w http.ResponseWriter, r *http.Request) {
		p.fail(w, nil, errs.E(errs.NotFound, "", "page %s not found", r.URL.Path).WithHint("open /ui/ for the list of runs"))
	})
	p.loginMethods = []loginMethod{p.oidcLoginLink}
	return p, nil
}

// contentSecurityPolicy allows the browser to load and run only what this package serves, and prevents other sites
// from framing these pages.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// maxFormBytes is the maximum size of a form. It allows for a run's parameters, where URL encoding can turn one byte
// into three.
const maxFormBytes = 512 << 10

// Forms larger than smallForm bytes are subject to concurrency limits, in total and per address, because
// unauthenticated clients can send them.
const smallForm, maxLargeForms, maxLargeFormsPerAddress = 16 << 10, 64, 8

// maxRPCsPerPage is the largest number of sequential RPCs that a page makes.
const maxRPCsPerPage = 7

// ServeHTTP implements http.Handler.
func (p *Pages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	rc := http.NewResponseController(w)
	if err := rc.SetWriteDeadline(time.Now().Add(maxRPCsPerPage*p.o.Call + p.o.Write)); err != nil {
		p.o.Log.Warn("cannot set the write deadline", "err", err)
		panic(http.ErrAbortHandler)
	}
	if err := p.crossOrigin.Check(r); err != nil {
		p.fail(w, nil, errs.E(errs.Denied, "", "cross-site requests are not allowed").WithHint("open /ui/ and repeat the action there"))
		return
	}
	if r.Method == http.MethodPost {
		if err := p.readForm(w, r, rc); err != nil {
			p.fail(w, nil, err)
			return
		}
	}
	if query, err := url.QueryUnescape(r.URL.RawQuery); err != nil || !utf8.ValidString(r.URL.Path+"?"+query) {
		p.fail(w, nil, errs.E(errs.Invalid, "", "the URL is not valid UTF-8").WithHint("open /ui/ and use its forms"))
		return
	}
	p.renewSession(w, r)
	p.mux.ServeHTTP(w, r)
}

// readForm reads a form within one write timeout, and then clears the read deadline. The deadline must be cleared
// because the HTTP server keeps reading from the connection in the background. If the deadline expired, the server
// would conclude that the client had disconnected.
func (p *Pages) readForm(w http.ResponseWriter, r *http.Request, rc *http.ResponseController) error {
	const op = "read form"
	if r.ContentLength < 0 || r.ContentLength > smallForm {
		release, ok := p.forms.TryTake(bounded.Sender(r))
		if !ok {
			w.Header().Set("Connection", "close")
			return errs.E(errs.Unavailable, op, "too many large forms are being submitted at the same time").WithHint("go back and submit the form again")
		}
		defer release()
	}
	if err := rc.SetReadDeadline(time.Now().Add(p.o.Write)); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	if err := r.ParseForm(); err != nil {
		return errs.E(errs.Invalid, op, "cannot read the form: %w", err).WithHint("go back and submit the form again")
	}
	r.Body = http.NoBody // otherwise FormValue would read a body of another type, such as multipart
	return errs.Classify(errs.Internal, op, rc.SetReadDeadline(time.Time{}))
}

// apiConn applies a timeout to every unary RPC, and restores the kind and hint of its error.
type apiConn struct {
	grpc.ClientConnInterface
	timeout time.Duration
}

// Invoke implements grpc.ClientConnInterface.
func (c apiConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return rpcError(method, c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...))
}
