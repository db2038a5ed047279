package traces

import (
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
)

// Export returns the request that sets the current receiver, including its headers. It is empty if tracing is off.
func Export(h *service.Host, v barn.View) (*v1.SetTraceReceiverRequest, error) {
	tracing, err := model.ReadTracing(v)
	if err != nil || !tracing.On {
		return &v1.SetTraceReceiverRequest{}, err
	}
	r, err := readReceiver(h.Secrets, v)
	return &v1.SetTraceReceiverRequest{Url: r.URL, Ca: r.CA, Headers: r.Headers, Link: tracing.Link}, err
}
