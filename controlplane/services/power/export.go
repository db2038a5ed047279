package power

import (
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
)

// Export returns the requests that register the current BMCs, including their passwords.
func Export(h *service.Host, v barn.View) (requests []*v1.PutBMCRequest, err error) {
	err = barn.Each(v, string(records), func(_ string, rec record) error {
		password, _, err := h.Secrets.ClusterSecret(v, passwordPath(rec.Node))
		requests = append(requests, &v1.PutBMCRequest{Node: rec.Node, Url: rec.URL, Fingerprint: rec.Fingerprint, Password: string(password)})
		return err
	})
	return requests, err
}
