package openlineage

import (
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
)

// Export returns the requests that set the current endpoints.
func Export(r barn.Reader) (requests []*v1.SetLineageEndpointRequest, err error) {
	err = endpoints.Each(r, "", func(e endpoint) bool {
		requests = append(requests, &v1.SetLineageEndpointRequest{Herd: e.Herd, Url: e.URL, Secret: e.Secret, Ca: e.CA})
		return true
	})
	return requests, err
}
