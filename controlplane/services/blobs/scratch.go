package blobs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

func (s *server) SignScratch(ctx context.Context, req *v1.SignScratchRequest) (*v1.SignedRequest, error) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	node := service.CallerOf(ctx).Node()
	placed, err := runs.Placement(v, node, req.Key)
	if err != nil {
		return nil, err
	}
	owner := fmt.Sprintf("%s/%s/%s/%d", node, req.Key.Run, req.Key.Slice, req.Key.Epoch)
	if growth := req.Size - s.h.Blobs.ScratchSize(owner, req.Object); req.Method == http.MethodPut && growth > 0 {
		release, err := s.h.ReserveBlob(ctx, placed.Herd, "", growth)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	return s.h.Blobs.SignScratch(ctx, v, owner, placed.Herd, req)
}

// isRunning implements artifacts.IsRunning for the owners that SignScratch names.
func isRunning(v barn.View, owner string) (bool, error) {
	parts := strings.Split(owner, "/")
	if len(parts) != 4 {
		return false, nil
	}
	epoch, err := strconv.ParseUint(parts[3], 10, 64)
	if err != nil {
		return false, nil
	}
	_, err = runs.Placement(v, parts[0], &v1.SliceKey{Run: parts[1], Slice: parts[2], Epoch: epoch})
	if errors.Is(err, errs.Denied) {
		return false, nil
	}
	return err == nil, err
}
