package systems

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/agent/daemons"
	"github.com/runink/runink/internal/node/extension"
)

// supervisedMount is a mounted extension that has daemons.
type supervisedMount struct {
	Mount
	daemons *daemons.Supervisor
}

func (m supervisedMount) Close() error {
	m.daemons.Detach()
	return m.Mount.Close()
}

// startDaemons starts those daemons of a loaded extension that apply to this node. It returns the mount to use from
// now on, even if it fails.
func (c *Cache) startDaemons(ctx context.Context, m Mount, digest string) (Mount, error) {
	k := c.cfg.Kernel
	if k.DaemonDir == "" {
		return m, nil
	}
	manifest, err := extension.ReadManifest(m.Root())
	if err != nil || len(manifest.Daemons) == 0 {
		return m, err
	}
	aliases, err := k.Devices()
	if err != nil {
		return m, err
	}
	numbers, err := deviceNumbers(manifest.DeviceFiles)
	if err != nil {
		return m, err
	}
	wanted := slices.DeleteFunc(manifest.Daemons, func(d extension.Daemon) bool {
		return len(d.Devices) > 0 && !extension.Matches(d.Devices, aliases)
	})
	for _, d := range wanted {
		if len(d.Ports) == 0 {
			continue
		}
		if err := c.cfg.OpenDaemonPorts(d.Ports); err != nil {
			return m, err
		}
	}
	return supervisedMount{m, daemons.Start(ctx, daemons.Config{
		Root: m.Root(), Daemons: wanted, Devices: numbers, Cgroup: k.DaemonGroup, Dir: filepath.Join(k.DaemonDir, digest),
		OnReady: c.cfg.OnDaemonReady, TimeScale: c.cfg.TimeScale, Log: c.cfg.Log,
	})}, nil
}

// checkDaemons returns an error if a daemon is not ready. The caller must hold c.mu.
func (c *Cache) checkDaemons() error {
	for _, name := range c.selected.names() {
		if m, ok := c.mounts[c.selected.builds[name].Digest].(supervisedMount); ok {
			if err := m.daemons.Err(); err != nil {
				return fmt.Errorf("extension %s: %w", name, err)
			}
		}
	}
	return nil
}

// RunGPUTool runs a program from an extension's GPU directory, and returns its combined output. The arguments are
// not quoted. It returns exec.ErrNotFound until the daemons of an extension with that program are ready, because a
// GPU cannot be reconfigured while another program has it open.
func (c *Cache) RunGPUTool(ctx context.Context, name string, args ...string) ([]byte, error) {
	var ready []supervisedMount
	c.mu.Lock()
	for _, mount := range c.mounts {
		if m, ok := mount.(supervisedMount); ok && m.daemons.Err() == nil {
			ready = append(ready, m)
		}
	}
	c.mu.Unlock()
	for _, m := range ready {
		if _, err := os.Lstat(filepath.Join(m.Root(), extension.GPUDir, name)); err == nil {
			return m.daemons.Output(ctx, name+" "+strings.Join(args, " "))
		}
	}
	return nil, exec.ErrNotFound
}
