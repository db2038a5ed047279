package rest

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/traceparent"
)

// CertificateKey is the metadata key that carries the caller's certificate chain, with one DER-encoded certificate
// per value and the leaf first. It is honoured only on the in-memory connection, and only this package writes it.
const CertificateKey = "runink-rest-certificate-bin"

// Gateway serves /v1/ and the OpenAPI document that describes it.
type Gateway struct {
	routes      *http.ServeMux
	mux         *runtime.ServeMux // the generated routes
	cc          *grpc.ClientConn
	limits      Limits
	crossOrigin *http.CrossOriginProtection
	slots       chan struct{}
	largeBodies *bounded.Slots // slots for large bodies, counted per address
	log         *slog.Logger

	mu     sync.Mutex
	closed bool
	wg     sync.WaitGroup // requests in progress
}

// Routes is a generated function that registers the routes of one service.
type Routes func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error

// New returns a gateway to a gRPC server. cc must be an in-memory connection to that server, created with
// DialOptions and the same limits. The gateway takes ownership of cc.
func New(ctx context.Context, cc *grpc.ClientConn, l Limits, log *slog.Logger, routes ...Routes) (*Gateway, error) {
	g := &Gateway{cc: cc, limits: l, crossOrigin: http.NewCrossOriginProtection(), slots: make(chan struct{}, l.Requests), log: log}
	g.largeBodies = bounded.NewSlots(maxLargeBodies, maxLargeBodiesPerAddress)
	opts := []runtime.ServeMuxOption{
		// Only two headers become metadata: Authorization, by the generated code, and traceparent below.
		runtime.WithIncomingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithOutgoingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithOutgoingTrailerMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithMetadata(func(_ context.Context, r *http.Request) metadata.MD {
			md := certificateMetadata(r)
			traceparent.Propagate(md, r.Header.Values(traceparent.Key))
			return md
		}),
		runtime.WithErrorHandler(handleError), runtime.WithStreamErrorHandler(handleStreamError), runtime.WithRoutingErrorHandler(handleRoutingError),
		runtime.WithForwardResponseOption(setBlobLength),
		runtime.WithUnescapingMode(runtime.UnescapingModeAllCharacters),
		runtime.WithDisablePathLengthFallback(), runtime.WithDisableHTTPMethodOverride(), runtime.WithWriteContentLength(),
	}
	for _, m := range mediaTypes {
		opts = append(opts, runtime.WithMarshalerOption(m.name, newCodec(m.form)))
	}
	g.mux = runtime.NewServeMux(opts...)
	for _, register := range routes {
		if err := register(ctx, g.mux, cc); err != nil {
			return nil, errs.E(errs.Internal, "create gateway", "%w", err)
		}
	}
	g.routes = http.NewServeMux()
	g.routes.HandleFunc("PUT "+UploadPath, g.upload)
	g.routes.HandleFunc("PUT "+RestorePath, g.restore)
	g.routes.HandleFunc("POST "+LineagePath, g.postLineage)
	g.routes.HandleFunc("POST "+PushPath, g.push)
	g.routes.HandleFunc("GET /openapi.json", serveOpenAPI)
	g.routes.HandleFunc("/", g.serveGenerated)
	return g, nil
}

// Close closes the gateway's connection and waits for requests in progress. The HTTP server that delivers the
// requests must already be closed.
func (g *Gateway) Close() error {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	err := g.cc.Close()
	g.wg.Wait()
	return err
}

// begin registers a request as in progress. It returns false if the gateway is closed.
func (g *Gateway) begin() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.wg.Add(1)
	}
	return !g.closed
}

// certificateMetadata returns the metadata that passes the client's certificates to the gRPC server.
func certificateMetadata(r *http.Request) metadata.MD {
	md := metadata.MD{}
	if r.TLS != nil {
		for _, c := range r.TLS.PeerCertificates {
			md.Append(CertificateKey, string(c.Raw))
		}
	}
	return md
}

// serveOpenAPI serves the OpenAPI document. It needs no authentication, because the document is also in the source
// code.
func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", jsonType)
	// A write error means that the client has disconnected, so it cannot be reported.
	_, _ = w.Write(v1.OpenAPI())
}

// setBlobLength sets Content-Length when a blob is sent as raw bytes, so that the client can detect a truncated
// download.
func setBlobLength(ctx context.Context, w http.ResponseWriter, m proto.Message) error {
	b, ok := m.(*v1.DownloadBlobResponse)
	x := exchangeOf(ctx)
	if !ok || x == nil || x.headerWritten || x.format != formatAuto && x.format != formatRaw {
		return nil
	}
	if columns := b.GetMaskedColumns(); len(columns) > 0 { // the length of a masked copy is not known in advance
		w.Header().Set("Runink-Masked-Columns", strconv.Itoa(len(columns)))
		return nil
	}
	var offset int64
	if s := x.r.URL.Query().Get("offset"); s != "" {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			return errs.E(errs.Invalid, "download blob", "%w", err).WithField("offset")
		}
		offset = n
	}
	w.Header().Del("Transfer-Encoding")
	w.Header().Set("Content-Length", strconv.FormatInt(b.GetSize()-offset, 10))
	return nil
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !g.begin() {
		panic(http.ErrAbortHandler)
	}
	defer g.wg.Done()
	x := &exchange{w: w, rc: http.NewResponseController(w), r: r, writeTimeout: g.limits.Write}
	h := x.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if err := x.extendWriteDeadline(); err != nil {
		g.log.Warn("cannot set the write deadline", "err", err)
		panic(http.ErrAbortHandler)
	}
	op := r.Method + " " + r.URL.Path
	select {
	case g.slots <- struct{}{}:
		defer func() { <-g.slots }()
	default:
		h.Set("Connection", "close")
		writeError(x, http.StatusServiceUnavailable, errs.E(errs.Exhausted, op, "this control node is already serving %d requests", g.limits.Requests).
			WithHint("try again, or use another control node"))
		return
	}
	// Reject cross-origin requests. A browser that holds the operator's certificate presents it with every request,
	// even one that another website triggered.
	if err := g.crossOrigin.Check(r); err != nil {
		WriteError(x, errs.E(errs.Denied, op, "%w", err).WithHint("do not call this API from another site's pages"))
		return
	}
	name, f, ok := negotiate(r.Header.Values("Accept"))
	if !ok {
		writeError(x, http.StatusNotAcceptable, errs.E(errs.Invalid, op, "none of the media types %q is supported", r.Header.Values("Accept")).WithField("Accept").
			WithHint("accept application/json, and for streams application/x-ndjson, text/event-stream or application/octet-stream"))
		return
	}
	x.format = f
	r = r.WithContext(context.WithValue(r.Context(), exchangeKey{}, x))
	x.r = r
	r.Header.Set("Accept", name)
	r.Header.Del("Grpc-Timeout") // ignore client-set deadlines; a client that stops waiting closes its connection
	r.Header.Del("Te")
	if hasBody(r) && r.Header.Get("Authorization") == "" && len(certificateMetadata(r)) == 0 {
		// Reject the request without reading its body, because no RPC that is open to anonymous callers takes a
		// body.
		h.Set("Connection", "close")
		WriteError(x, errs.E(errs.Unauthenticated, "authorize", "a request with a body needs a certificate or an API key").
			WithHint("with curl: --cert and --key, or -H 'Authorization: Bearer rk_…'"))
		return
	}
	g.routes.ServeHTTP(x, r)
	x.end()
}

// serveGenerated serves every RPC whose request is a JSON message. It reads the entire body before it starts the
// RPC.
func (g *Gateway) serveGenerated(w http.ResponseWriter, r *http.Request) {
	if hasBody(r) {
		data, ok := g.readJSON(w, r)
		if !ok {
			return
		}
		x := exchangeOf(r.Context())
		var err error
		if x.release, err = g.reserveDecodeSlot(r, data); err != nil {
			WriteError(w, err)
			return
		}
		defer x.releaseBody()
		r.Body = io.NopCloser(bytes.NewReader(data))
	}
	r.Header.Set("Content-Type", jsonType) // override whatever type a request without a body declared
	g.mux.ServeHTTP(w, r)
}
