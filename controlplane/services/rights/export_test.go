package rights

import (
	"context"

	"github.com/runink/runink/controlplane/service"
)

// EndDay does what the leader does at the end of a day.
func EndDay(ctx context.Context, h *service.Host) error {
	return (&server{h: h}).recordBootKeyUse(ctx, map[string]bool{}, true)
}
