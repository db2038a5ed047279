package agent

import (
	"context"
	"fmt"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/volume"
)

const (
	exportsEvery  = 30 * time.Second
	exportTimeout = 10 * time.Second
)

// exportChecks is the built-in health check of the file servers that all jobs of the node need.
type exportChecks struct{ latestCheck }

// watch checks at intervals until ctx ends. It checks sooner when the list has changed, and while a server is away.
func (c *exportChecks) watch(ctx context.Context, every, timeout time.Duration, list func() []*apiv1.NFSExport, check func(context.Context, volume.Export) error) {
	var checked string
	var at time.Time
	for {
		exports := list()
		if names := fmt.Sprint(exports); names != checked || c.err() != nil || time.Since(at) >= every {
			c.result.Store(new(checkExports(ctx, timeout, exports, check)))
			checked, at = names, time.Now()
		}
		if sleep(ctx, every/30) != nil {
			return
		}
	}
}

func checkExports(ctx context.Context, timeout time.Duration, exports []*apiv1.NFSExport, check func(context.Context, volume.Export) error) error {
	for _, e := range exports {
		limited, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("the file server did not answer within %s", timeout))
		err := check(limited, volume.Export{Source: e.Source, Options: e.Options})
		if cancel(); err != nil {
			return fmt.Errorf("mount %s: %w", e.Mount, err)
		}
	}
	return nil
}
