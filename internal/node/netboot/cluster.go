package netboot

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/runink/runink/internal/errs"
)

// Cluster is what a machine would be told at its next boot. It is not authenticated.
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

// FetchCluster asks the machine's boot server. It fails unless the server is able to boot machines. The result is empty
// if the machine does not know its server.
func (o *Origin) FetchCluster(ctx context.Context) (c Cluster, err error) {
	if !o.Server.IsValid() {
		return c, nil
	}
	text, err := o.fetch(ctx, clusterPath)
	if err != nil {
		return c, err
	}
	err = json.Unmarshal(text, &c)
	return c, err
}

func (o *Origin) fetch(ctx context.Context, path string) ([]byte, error) {
	body, err := openURL(ctx, newClient(httpResponseTimeout), "http://"+o.Server.String()+path)
	if err != nil {
		return nil, errs.E(errs.Unavailable, "ask the boot server", "%w", err)
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, 64<<10))
}
