package backups

import (
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
)

// Export returns the request that sets the current store, including its credentials. It is empty if backups are off.
func Export(h *service.Host, v barn.View) (*v1.SetBackupsRequest, error) {
	st, err := readState(v)
	if err != nil || !st.isOn() {
		return &v1.SetBackupsRequest{}, err
	}
	credentials, _, err := h.Secrets.ClusterSecret(v, keysPath)
	b := st.Location.Bucket
	if b.VirtualHosted { // The endpoint was derived from the region.
		b.Endpoint = ""
	}
	return &v1.SetBackupsRequest{
		Uri: st.Location.String(), Endpoint: b.Endpoint, Region: b.Region, Ca: b.CA, Credentials: string(credentials),
		Every: durationpb.New(st.Every), Keep: int32(st.Keep),
	}, err
}
