package rest

import (
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// LineagePath is the path to which OpenLineage HTTP transports post their events.
const LineagePath = "/api/v1/lineage"

// maxEvent is the maximum size in bytes of an event as it is sent. An event must fit in one gRPC message.
const maxEvent = 3 << 20

// postLineage calls OpenLineageService.Post with the entire body as the event. The RPC's handler decompresses the
// event after the caller has been authenticated.
func (g *Gateway) postLineage(w http.ResponseWriter, r *http.Request) {
	encoding := strings.ToLower(r.Header.Get("Content-Encoding"))
	if encoding != "" && encoding != "gzip" && encoding != "identity" {
		w.Header().Set("Connection", "close")
		writeError(w, http.StatusUnsupportedMediaType, errs.E(errs.Invalid, "read OpenLineage event", "the encoding %q is not supported", encoding).
			WithField("Content-Encoding").WithHint("send the event uncompressed or compressed with gzip"))
		return
	}
	event, ok := g.readBody(w, r, maxEvent)
	if !ok {
		return
	}
	exchangeOf(r.Context()).raw = true // do not reject unknown query parameters, because OpenLineage clients may add their own
	ctx, err := runtime.AnnotateContext(r.Context(), g.mux, r, v1.OpenLineageService_Post_FullMethodName)
	if err != nil {
		fail(w, r, translateError(r.Context(), err))
		return
	}
	resp, err := v1.NewOpenLineageServiceClient(g.cc).Post(ctx, &v1.PostLineageRequest{Herd: r.URL.Query().Get("herd"), Event: event})
	if err == nil {
		err = writeMessage(w, http.StatusCreated, resp)
	}
	if err != nil {
		fail(w, r, translateError(ctx, err))
	}
}
