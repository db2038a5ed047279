package rest

import (
	"bytes"
	"io"
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// LineagePath is where the HTTP transports of OpenLineage post their events.
const LineagePath = "/api/v1/lineage"

// maxEvent bounds an event as it is sent, in bytes. It must fit into one message of gRPC.
const maxEvent = 3 << 20

// postLineage is OpenLineageService.Post with the event as the whole body. The handler decompresses it, after the caller is known.
func (g *Gateway) postLineage(w http.ResponseWriter, r *http.Request) {
	encoding := strings.ToLower(r.Header.Get("Content-Encoding"))
	if encoding != "" && encoding != "gzip" && encoding != "identity" {
		w.Header().Set("Connection", "close")
		writeError(w, http.StatusUnsupportedMediaType, errs.E(errs.Invalid, "read OpenLineage event", "the encoding %q is not supported", encoding).
			WithField("Content-Encoding").WithHint("send the event plain, or compressed with gzip"))
		return
	}
	var event bytes.Buffer
	err := announced(r, maxEvent)
	if p := g.pace(w, r, maxEvent); err == nil {
		if _, err = io.Copy(&event, p); err == nil {
			err = p.end()
		}
	}
	if err != nil {
		g.refuse(w, r, maxEvent, err)
		return
	}
	exchangeOf(r.Context()).raw = true // clients may add parameters of their own
	ctx, err := runtime.AnnotateContext(r.Context(), g.mux, r, v1.OpenLineageService_Post_FullMethodName)
	if err != nil {
		fail(w, r, meant(r.Context(), err))
		return
	}
	resp, err := v1.NewOpenLineageServiceClient(g.cc).Post(ctx, &v1.PostLineageRequest{Herd: r.URL.Query().Get("herd"), Event: event.Bytes()})
	if err == nil {
		err = writeMessage(w, http.StatusCreated, resp)
	}
	if err != nil {
		fail(w, r, meant(ctx, err))
	}
}
