package rest

import (
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pushrelay"
)

// PushPath is the path to which clients post rows for a push:// source.
const PushPath = "/v1/herds/{herd}/streams/{name}/push/{source}"

// push calls PushService.Push with the entire body as the rows.
func (g *Gateway) push(w http.ResponseWriter, r *http.Request) {
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		w.Header().Set("Connection", "close")
		writeError(w, http.StatusUnsupportedMediaType, errs.E(errs.Invalid, "push rows", "the encoding %q is not supported", encoding).
			WithField("Content-Encoding").WithHint("send the rows uncompressed"))
		return
	}
	rows, ok := g.readBody(w, r, pushrelay.MaxBody)
	if !ok {
		return
	}
	ctx, err := runtime.AnnotateContext(r.Context(), g.mux, r, v1.PushService_Push_FullMethodName)
	if err != nil {
		fail(w, r, translateError(r.Context(), err))
		return
	}
	resp, err := v1.NewPushServiceClient(g.cc).Push(ctx, &v1.PushRowsRequest{Herd: r.PathValue("herd"), Name: r.PathValue("name"), Source: r.PathValue("source"), Rows: rows})
	if err != nil {
		fail(w, r, translateError(ctx, err))
		return
	}
	WriteJSON(w, http.StatusOK, pushrelay.Receipt{Rows: resp.Rows, Duplicate: resp.Duplicate})
}
