package rest

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"regexp"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"

	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// Error is the JSON body of every error response. Leader, if known, is the control node to contact instead.
type Error struct {
	Kind    string  `json:"kind"`
	Message string  `json:"message"`
	Field   string  `json:"field,omitempty"`
	Place   string  `json:"place,omitempty"`
	Hint    string  `json:"hint,omitempty"`
	Leader  *Leader `json:"leader,omitempty"`
}

// Leader identifies a control node and its API addresses, as host:port.
type Leader struct {
	Node      string   `json:"node"`
	Addresses []string `json:"addresses"`
}

// Status returns the HTTP status code for an error kind.
func Status(k errs.Kind) int {
	switch k {
	case errs.Invalid:
		return http.StatusBadRequest
	case errs.NotFound:
		return http.StatusNotFound
	case errs.Exists, errs.Conflict, errs.Fenced:
		return http.StatusConflict
	case errs.Unauthenticated:
		return http.StatusUnauthorized
	case errs.Denied:
		return http.StatusForbidden
	case errs.Exhausted:
		return http.StatusTooManyRequests
	case errs.Unavailable:
		return http.StatusServiceUnavailable
	case errs.Timeout:
		return http.StatusGatewayTimeout
	case errs.Corrupt:
		return http.StatusUnprocessableEntity
	case errs.Unimplemented:
		return http.StatusNotImplemented
	}
	return http.StatusInternalServerError
}

// WriteError writes an error response with the status code for the error's kind.
func WriteError(w http.ResponseWriter, err error) { writeError(w, Status(errs.KindOf(err)), err) }

func writeError(w http.ResponseWriter, code int, err error) {
	h := w.Header()
	for _, k := range []string{"Content-Length", "Transfer-Encoding", "Trailer", "ETag"} {
		h.Del(k)
	}
	switch code {
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", `Bearer realm="runink"`)
	case http.StatusServiceUnavailable:
		h.Set("Retry-After", "1")
	}
	WriteJSON(w, code, errorBody(err))
}

// WriteJSON writes a response with body encoded as JSON, followed by a newline.
func WriteJSON(w http.ResponseWriter, code int, body any) {
	data, err := json.Marshal(body)
	if err != nil { // not expected: response bodies contain only strings and numbers
		http.Error(w, "internal", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", jsonType)
	w.WriteHeader(code)
	// A write error means that the client has disconnected, so it cannot be reported.
	_, _ = w.Write(append(data, '\n'))
}

// errorBody converts err to the form in which clients receive it.
func errorBody(err error) Error {
	out := Error{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		out.Field, out.Place = e.Field, e.Place
	}
	if l := apiclient.LeaderOf(err); l != nil {
		out.Leader = &Leader{Node: l.GetNode(), Addresses: l.GetAddresses()}
	}
	return out
}

// position matches the line and column in a protojson error.
var position = regexp.MustCompile(`\(line (\d+:\d+)\)`)

// translateError converts an error from an RPC, or from the generated code that decodes the request, to an
// *errs.Error.
func translateError(ctx context.Context, err error) error {
	method, ok := runtime.RPCMethod(ctx)
	if !ok {
		method = "request"
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e // raised by this package before the RPC was sent
	}
	err = apiclient.FromStatus(method, err)
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		return errs.E(errs.Internal, method, "%w", err)
	}
	if match := position.FindStringSubmatch(e.Err.Error()); match != nil && e.Kind == errs.Invalid && e.Place == "" {
		e = e.At("body:" + match[1])
	}
	if e.Kind == errs.Invalid && e.Hint == "" {
		e = e.WithHint("correct the request; see GET /openapi.json for the schema")
	}
	return e
}

// handleError is the gateway's error handler.
func handleError(ctx context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	fail(w, r, translateError(ctx, err))
}

// fail writes an error response. A client that opens a stream on a follower is redirected to the leader. Status 307
// makes the client repeat the same method and body there.
func fail(w http.ResponseWriter, r *http.Request, err error) {
	l := apiclient.LeaderOf(err)
	if l != nil && len(l.GetAddresses()) > 0 && errs.KindOf(err) == errs.Unavailable && exchangeOf(r.Context()).isStream() {
		leaderURL := url.URL{Scheme: "https", Host: l.GetAddresses()[0], Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
		w.Header().Set("Location", leaderURL.String())
		writeError(w, http.StatusTemporaryRedirect, err)
		return
	}
	WriteError(w, err)
}

// handleRoutingError is the gateway's handler for requests that match no route.
func handleRoutingError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, code int) {
	op := r.Method + " " + r.URL.Path
	switch code {
	case http.StatusMethodNotAllowed:
		writeError(w, code, errs.E(errs.Invalid, op, "this path does not support method %s", r.Method).WithHint("see GET /openapi.json for the available paths and methods"))
	case http.StatusNotFound:
		writeError(w, code, errs.E(errs.NotFound, op, "unknown path").WithHint("see GET /openapi.json for the available paths and methods"))
	default:
		writeError(w, code, errs.E(errs.Invalid, op, "malformed path").WithHint("see GET /openapi.json for the available paths and methods"))
	}
}
