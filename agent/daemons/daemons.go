// Package daemons supervises the daemons of one extension, such as NVIDIA's fabric manager.
//
// It promises that at most one instance of a daemon runs, and that a daemon survives a restart of the agent, as the
// jobs that depend on it do. It never stops a daemon: PID 1 does, at shutdown.
package daemons

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/runink/runink/internal/node/extension"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/volume"
)

// ErrStarting is the state of a daemon that has not failed, but is not ready yet.
var ErrStarting = errors.New("still starting")

// Config describes a mounted extension.
type Config struct {
	Root      string
	Daemons   []extension.Daemon
	Devices   map[string]uint64 // as in volume.Confinement
	Cgroup    string
	Dir       string // holds the daemons' state; it must survive an agent restart but not a reboot
	OnReady   func() // called before a daemon is reported as ready
	TimeScale retry.Scale
	Log       *slog.Logger
}

func (c *Config) confinement(d extension.Daemon) volume.Confinement {
	const gpu = "/" + extension.GPUDir
	env := []string{"PATH=/bin:" + gpu, "LD_LIBRARY_PATH=/lib:" + gpu}
	return volume.Confinement{Root: c.Root, Devices: c.Devices, Env: env, Admin: d.Admin, Network: d.Network, Cgroup: c.Cgroup}
}

// Supervisor keeps daemons running. It is safe for concurrent use.
type Supervisor struct {
	cfg     Config
	daemons []*daemon
	cancel  context.CancelFunc
	wg      sync.WaitGroup
}

// Start starts the daemons, or adopts those that are running already. The caller must call Detach.
func Start(ctx context.Context, cfg Config) *Supervisor {
	s := &Supervisor{cfg: cfg}
	ctx, s.cancel = context.WithCancel(ctx)
	for _, spec := range cfg.Daemons {
		d := &daemon{Daemon: spec, cfg: &s.cfg, dir: filepath.Join(cfg.Dir, spec.Name), log: cfg.Log.With("daemon", spec.Name)}
		d.setState(ErrStarting)
		s.daemons = append(s.daemons, d)
		s.wg.Go(func() { d.supervise(ctx) })
	}
	return s
}

// Detach ends the supervision, and leaves the daemons running.
func (s *Supervisor) Detach() {
	s.cancel()
	s.wg.Wait()
}

// Err returns the state of the first daemon that is not ready, or nil.
func (s *Supervisor) Err() error {
	for _, d := range s.daemons {
		if err := *d.state.Load(); err != nil {
			return fmt.Errorf("daemon %s: %w", d.Name, err)
		}
	}
	return nil
}

// Output runs a script with the confinement of a daemon that has Admin set, and returns its combined output.
func (s *Supervisor) Output(ctx context.Context, script string) ([]byte, error) {
	var out bytes.Buffer
	cmd, err := s.cfg.confinement(extension.Daemon{Admin: true}).Start(ctx, script, &out)
	if err == nil {
		err = cmd.Wait()
	}
	return out.Bytes(), err
}
