package cmdline

import (
	"context"
	"time"

	"github.com/runink/runink/internal/slurm/job/plain"
)

// versionTimeout is how long --version waits for the cluster's settings.
const versionTimeout = 5 * time.Second

// Version returns the version of Slurm that the commands report for a release of plain.Settings.
func Version(release string) string {
	if release == plain.Release2411 {
		return "24.11.5"
	}
	return "22.05.8"
}

// VersionLine returns the output of --version. Workflow engines parse its second word to decide which options to use.
// The option must also work without a cluster, so it then reports the default release.
func (p *Process) VersionLine(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	release := plain.Release2205
	if resp, err := p.callAgentOnce(ctx, plain.Request{Cluster: true}); err == nil {
		release = resp.Settings.Release
	}
	return "slurm " + Version(release) + " (Runink's compatible commands)"
}
