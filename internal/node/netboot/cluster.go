package netboot

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/runink/runink/internal/errs"
)

// Cluster is what a machine would be told at its next boot. It is not authenticated, and is empty if the control nodes
// run release 0.4 or older.
type Cluster struct {
	Roots     []string `json:"roots"` // fingerprints
	Addresses []string `json:"addresses"`
}

const clusterPath = "/cluster"

func (h *httpServer) handleCluster(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	c, err := h.describe(ctx)
	if err != nil {
		h.log.Warn("cannot reach the cluster", "err", err, "hint", errs.HintOf(err))
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(c); err != nil {
		h.log.Debug("cannot send the cluster's description", "err", err)
	}
}

// FetchCluster asks the machine's boot server. It fails unless the server is up, and a control node accepts it.
func (o *Origin) FetchCluster(ctx context.Context) (c Cluster, err error) {
	body, err := openURL(ctx, newClient(httpResponseTimeout), "http://"+o.Server.String()+clusterPath)
	if err != nil {
		return c, errs.E(errs.Unavailable, "ask the boot server", "%w", err)
	}
	defer body.Close()
	err = json.NewDecoder(io.LimitReader(body, 64<<10)).Decode(&c)
	return c, err
}
