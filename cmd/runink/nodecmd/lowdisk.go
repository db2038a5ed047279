package nodecmd

import (
	"sync/atomic"

	"github.com/runink/runink/agent"
	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/internal/health"
)

// reportLowDisk makes the agent tell the leader while its state disk is filling up.
func reportLowDisk(c *agent.Config) {
	failing, dir := c.Failing, c.Dir
	var low atomic.Bool
	c.Failing = func() []string {
		if space, err := statedisk.Stat(dir); err == nil { // The agent's own health check reports the error.
			low.Store(health.IsDiskLow(space.Free, space.Size, low.Load()))
		}
		if low.Load() {
			return append(failing(), health.LowDisk)
		}
		return failing()
	}
}
