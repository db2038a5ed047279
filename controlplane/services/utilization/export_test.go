package utilization

import (
	"context"
	"time"
)

// Sample makes the service's implementation take the sample for a time.
func Sample(ctx context.Context, impl any, at time.Time) error { return impl.(*server).sample(ctx, at) }
