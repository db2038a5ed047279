package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// Systemd represents this host's service manager and its unit directory.
type Systemd struct {
	Dir string // normally UnitDir
	// Run runs systemctl with these arguments.
	Run func(ctx context.Context, args ...string) error
}

// LocalSystemd returns a handle to this host's systemd.
func LocalSystemd() Systemd { return Systemd{Dir: UnitDir, Run: Systemctl} }

// Systemctl implements Systemd.Run on a real host.
func Systemctl(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, "systemctl", args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return errs.E(errs.Unavailable, "systemctl "+strings.Join(args, " "), "%w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return nil
}

// unitsToStart returns the units to enable and start, in start order. The systemd slice is started as their
// dependency.
func (s Systemd) unitsToStart() []string {
	if s.IsControlNode() {
		return []string{ServerUnit, WatchdogUnit, KeeperUnit, AgentUnit}
	}
	if s.IsSubmitOnly() {
		return []string{AgentUnit}
	}
	return []string{WatchdogUnit, KeeperUnit, AgentUnit}
}

func (s Systemd) has(unit string) bool {
	_, err := os.Lstat(filepath.Join(s.Dir, unit))
	return err == nil
}

// IsSubmitOnly reports whether the host is a node that runs no slices.
func (s Systemd) IsSubmitOnly() bool { return s.has(AgentUnit) && !s.has(KeeperUnit) }

// IsControlNode reports whether the host is a control node, that is, whether the server unit is installed.
func (s Systemd) IsControlNode() bool { return s.has(ServerUnit) }

// Install writes the unit files that are missing or differ, enables all units, and starts those that are not
// running. It never restarts a unit, because restarting the keeper would kill its slices. It returns one line per
// change, or none if everything was already in place. On failure, it restores the files that it wrote.
func (s Systemd) Install(ctx context.Context, units []Unit) (changes []string, err error) {
	const op = "install units"
	oldContents := map[string][]byte{}
	enabled := false
	defer func() {
		if err == nil {
			return
		}
		if enabled {
			err = errors.Join(err, s.Run(context.WithoutCancel(ctx), append([]string{"--quiet", "disable"}, s.unitsToStart()...)...))
		}
		for name, old := range oldContents {
			file := filepath.Join(s.Dir, name)
			if old == nil {
				err = errors.Join(err, os.Remove(file))
			} else {
				err = errors.Join(err, fsx.WriteFileAtomic(file, old, 0o644))
			}
		}
		if len(oldContents) > 0 {
			err = errors.Join(err, s.Run(context.WithoutCancel(ctx), "daemon-reload"))
		}
	}()
	var stale []string
	for _, u := range units {
		file := filepath.Join(s.Dir, u.Name)
		old, err := os.ReadFile(file)
		switch {
		case err == nil && string(old) == u.Text:
			continue
		case err == nil:
			changes = append(changes, "changed "+file)
			stale = append(stale, u.Name)
		case errors.Is(err, fs.ErrNotExist):
			changes = append(changes, "wrote "+file)
		default:
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
		if err := fsx.WriteFileAtomic(file, []byte(u.Text), 0o644); err != nil {
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
		oldContents[u.Name] = old
	}
	if len(changes) > 0 {
		if err := s.Run(ctx, "daemon-reload"); err != nil {
			return nil, errs.Wrap(op, err)
		}
	}
	if err := s.Run(ctx, append([]string{"--quiet", "is-enabled"}, s.unitsToStart()...)...); err != nil {
		enabled = true // a failed enable may still have enabled some units
		if err := s.Run(ctx, append([]string{"--quiet", "enable"}, s.unitsToStart()...)...); err != nil {
			return nil, errs.Wrap(op, err)
		}
		changes = append(changes, "enabled "+strings.Join(s.unitsToStart(), ", "))
		// Sync the symlinks that systemctl created. systemctl does not sync them, so they could be lost if the
		// watchdog reboots the machine, which it does without a sync.
		if err := fsx.SyncDir(filepath.Join(s.Dir, "multi-user.target.wants")); err != nil {
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	// Do not wait for the units to come up. systemd restarts them until they do.
	if err := s.Run(ctx, append([]string{"start", "--no-block"}, s.unitsToStart()...)...); err != nil {
		return nil, errs.Wrap(op, err)
	}
	if !s.IsSubmitOnly() {
		networkChanges, err := s.excludeLinksFromNetworkd(ctx)
		if err != nil {
			return nil, err
		}
		changes = append(changes, networkChanges...)
	}
	if len(stale) > 0 {
		changes = append(changes, fmt.Sprintf("running units are unchanged until you run: systemctl restart %s (restarting the keeper kills this node's slices)", strings.Join(stale, " ")))
	}
	return changes, nil
}

// Remove stops and removes the units in this order: a running upgrade, the agent (which reports finished slices),
// the keeper (which kills its slices), the watchdog, and finally the server. It returns one line per removal, or
// none if nothing was installed.
func (s Systemd) Remove(ctx context.Context) (changes []string, err error) {
	const op = "remove units"
	if changes, err = s.removeNetworkFile(); err != nil {
		return nil, err
	}
	var installed []string
	for _, name := range []string{TrialUnit, AgentUnit, KeeperUnit, WatchdogUnit, ServerUnit, SliceUnit} {
		switch _, err := os.Lstat(filepath.Join(s.Dir, name)); {
		case err == nil:
			installed = append(installed, name)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	for _, name := range installed {
		args := []string{"--quiet", "disable", "--now", name}
		if name == SliceUnit {
			args = []string{"stop", name}
		}
		if err := s.Run(ctx, args...); err != nil {
			return changes, errs.Wrap(op, err)
		}
		if err := os.Remove(filepath.Join(s.Dir, name)); err != nil {
			return changes, errs.E(errs.Unavailable, op, "%w", err)
		}
		changes = append(changes, "stopped and removed "+name)
	}
	if len(installed) == 0 {
		return changes, nil
	}
	if err := fsx.SyncDir(s.Dir); err != nil {
		return changes, errs.E(errs.Unavailable, op, "%w", err)
	}
	return changes, errs.Wrap(op, s.Run(ctx, "daemon-reload"))
}

// Installed reports whether any of the units is installed.
func (s Systemd) Installed() bool {
	return slices.ContainsFunc(append(s.unitsToStart(), SliceUnit), s.has)
}
