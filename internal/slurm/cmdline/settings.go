package cmdline

import (
	"context"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// settingsTimeout is how long a command waits for the current settings if it could use saved ones instead.
const settingsTimeout = 2 * time.Second

// Settings returns the cluster's settings for the commands. Only the first call asks the agent. While the agent or the
// leader is unavailable, the result is the one that the agent has saved. Without one, Settings retries.
func (p *Process) Settings(ctx context.Context) (plain.Settings, error) {
	settings, err := p.SettingsNow(ctx)
	if !errs.IsTransient(err) {
		return settings, err
	}
	resp, err := p.callAgent(ctx, plain.Request{Cluster: true})
	if err == nil {
		p.settings = &resp.Settings
	}
	return resp.Settings, err
}

// SettingsNow is like Settings, but does not retry.
func (p *Process) SettingsNow(ctx context.Context) (plain.Settings, error) {
	if p.settings != nil {
		return *p.settings, nil
	}
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	resp, err := p.callAgentOnce(ctx, plain.Request{Cluster: true})
	settings := resp.Settings
	if errs.IsTransient(err) {
		if saved, _, readErr := plain.ReadSettings(p.Socket); readErr == nil {
			settings, err = saved, nil
			settings.Stale = true
		}
	}
	if err == nil {
		p.settings = &settings
	}
	return settings, err
}
