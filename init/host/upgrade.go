package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/retry"
)

// Upgrade records the progress of replacing this host's binaries. It is stored on disk, so that the host resumes the
// upgrade after a power loss at any point.
type Upgrade struct {
	ID       string           `json:"id"` // ID of the request that started the upgrade
	Phase    Phase            `json:"phase"`
	Programs release.Programs `json:"programs"`
	Failure  string           `json:"failure,omitempty"` // why the upgrade was rolled back
}

// Phase is the stage that an upgrade has reached.
type Phase string

// The phases of an upgrade. A successful upgrade leaves no record.
const (
	PhaseTrial    Phase = "trial"  // waiting for the node to become ready with the new binaries
	PhaseRollback Phase = "back"   // the trial failed, and the old binaries are being restored
	PhaseFailed   Phase = "failed" // the old binaries have been restored
)

// File name suffixes for the staged and the previous version of a binary.
const (
	newSuffix = ".new"
	oldSuffix = ".old"
)

// Replacer replaces the binaries of a node on a host, and restores the old ones if the node does not become ready.
// The agent calls Stage and Begin. The trial unit calls Resume, which restarts the agent.
type Replacer struct {
	Systemd   Systemd
	File      string           // normally nodecfg.UpgradeFile
	StatusDir string           // normally nodecfg.StatusDir
	Programs  release.Programs // absolute paths with symlinks resolved
	TimeScale retry.Scale
	Log       *slog.Logger
}

// How long the node may take to become ready with new binaries, and how long it must then stay ready, before time
// scaling.
const (
	TrialTimeout      = time.Minute
	trialStablePeriod = 10 * time.Second
)

// NotUpgradableReason returns the reason why a host's binaries cannot be replaced, including the next step, or "" if they can be
// replaced.
func NotUpgradableReason(ctx context.Context, p release.Programs) string {
	for _, file := range p.Files() {
		if err := CheckProgram(file); err != nil {
			return err.Error()
		}
		if owner := packageOf(ctx, file); owner != "" {
			return fmt.Sprintf("%s belongs to the package %s: install the new package on the host, then run systemctl restart runink-watchdog runink-keeper runink-agent", file, owner)
		}
		if err := unix.Access(filepath.Dir(file), unix.W_OK); err != nil {
			return fmt.Sprintf("%s is not writable (%v): replace the binaries manually, then run systemctl restart runink-watchdog runink-keeper runink-agent", filepath.Dir(file), err)
		}
	}
	return ""
}

// packageOf returns the Debian or RPM package that owns a file, or "" if no package does.
func packageOf(ctx context.Context, file string) string {
	for _, query := range [][]string{{"dpkg-query", "--search"}, {"rpm", "--query", "--queryformat=%{NAME}:", "--file"}} {
		if out, err := exec.CommandContext(ctx, query[0], append(query[1:], file)...).Output(); err == nil {
			name, _, _ := strings.Cut(string(out), ":")
			return name
		}
	}
	return ""
}

// Read returns the record of the last upgrade. It returns NotFound if there was no upgrade or the last one
// succeeded.
func (r *Replacer) Read() (u Upgrade, err error) {
	err = nodecfg.ReadUpgradeRecord(r.File, &u)
	return u, err
}

func (r *Replacer) save(u Upgrade) error {
	data, err := json.Marshal(u)
	if err != nil {
		return errs.E(errs.Internal, "record the upgrade", "%w", err)
	}
	return errs.Classify(errs.Unavailable, "record the upgrade", fsx.WriteFileAtomic(r.File, data, 0o600))
}

// Stage unpacks a release next to the running binaries without replacing them, and returns the staged binaries. An
// optional binary is staged only if the host already has it. Stage runs the new binary as `runink version`, which
// fails if the release is for another architecture.
func (r *Replacer) Stage(ctx context.Context, archive io.Reader) (release.Programs, error) {
	const op = "stage binaries"
	p := release.Programs{Runink: r.Programs.Runink, Engine: r.Programs.Engine}
	var staged []string
	for _, f := range p.Files() {
		staged = append(staged, f+newSuffix)
	}
	optionalBinaries := map[string]string{}
	for _, name := range release.OptionalNames() {
		if _, err := os.Stat(p.OptionalPath(name)); err == nil {
			optionalBinaries[name] = p.OptionalPath(name) + newSuffix
		}
	}
	var err error
	if p.Optional, err = release.Unpack(archive, p.Names(), staged, optionalBinaries); err != nil {
		return p, errors.Join(err, r.unstage())
	}
	if out, err := exec.CommandContext(ctx, p.Runink+newSuffix, "version", "--client").CombinedOutput(); err != nil {
		return p, errors.Join(errs.E(errs.Invalid, op, "the new binary does not run on this host: %w: %s", err, strings.TrimSpace(string(out))), r.unstage())
	}
	return p, nil
}

// StagePrevious is like Stage for the binaries that the last upgrade replaced. Errors: NotFound if the previous runink
// does not have the given digest.
func (r *Replacer) StagePrevious(digest string) (release.Programs, error) {
	const op = "stage the previous binaries"
	p := release.Programs{Runink: r.Programs.Runink, Engine: r.Programs.Engine}
	found, err := release.HashFile(p.Runink + oldSuffix)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return p, errs.E(errs.Unavailable, op, "%w", err)
	}
	if found != digest {
		return p, errs.E(errs.NotFound, op, "the host no longer has %s: install it with `runink node upgrade --binary`", digest)
	}
	for _, name := range release.OptionalNames() {
		_, current := os.Stat(p.OptionalPath(name))
		if _, previous := os.Stat(p.OptionalPath(name) + oldSuffix); current == nil && previous == nil {
			p.Optional = append(p.Optional, name)
		}
	}
	for _, f := range p.Files() {
		if err := linkOver(f+oldSuffix, f+newSuffix); err != nil {
			return p, errors.Join(errs.E(errs.Unavailable, op, "%w", err), r.unstage())
		}
	}
	return p, nil
}

// unstage removes what Stage wrote.
func (r *Replacer) unstage() error {
	var joinedErr error
	p := r.Programs
	p.Optional = release.OptionalNames()
	for _, f := range p.Files() {
		if err := os.Remove(f + newSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			joinedErr = errors.Join(joinedErr, err)
		}
	}
	return joinedErr
}

// Begin backs up the current binaries, records the upgrade and starts the trial unit. The trial unit stops the
// agent, which may be the caller, and moves the staged binaries into place.
func (r *Replacer) Begin(ctx context.Context, id string, staged release.Programs) (err error) {
	const op = "begin upgrade"
	defer func() {
		if err == nil {
			return
		}
		// A failed Begin must not leave anything that starts the upgrade at the next boot.
		if rerr := os.Remove(r.File); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
			err = errors.Join(err, rerr)
		}
		err = errors.Join(err, r.removeTrialUnit(ctx), r.unstage())
	}()
	// Stop the previous upgrade's trial unit. It may still be removing its own unit file, and would then remove the
	// new one, which has the same name.
	if r.Systemd.Run(ctx, "--quiet", "is-active", TrialUnit) == nil {
		if err := r.Systemd.Run(ctx, "stop", TrialUnit); err != nil {
			return errs.Wrap(op, err)
		}
	}
	for _, name := range release.OptionalNames() { // StagePrevious must not find the backups of an earlier upgrade
		if err := os.Remove(staged.OptionalPath(name) + oldSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	for _, f := range staged.Files() {
		if err := linkOver(f, f+oldSuffix); err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	unit := trialUnit(r.Programs.Runink + oldSuffix)
	if err := fsx.WriteFileAtomic(filepath.Join(r.Systemd.Dir, unit.Name), []byte(unit.Text), 0o644); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	for _, args := range [][]string{{"daemon-reload"}, {"--quiet", "enable", unit.Name}} {
		if err := r.Systemd.Run(ctx, args...); err != nil {
			return errs.Wrap(op, err)
		}
	}
	// The unit must be durably enabled before the upgrade record exists. Sync the symlinks that systemctl created,
	// because systemctl does not.
	if err := fsx.SyncDir(filepath.Join(r.Systemd.Dir, "multi-user.target.wants")); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := r.save(Upgrade{ID: id, Phase: PhaseTrial, Programs: staged}); err != nil {
		return err
	}
	return errs.Wrap(op, r.Systemd.Run(ctx, "start", "--no-block", unit.Name))
}

// linkOver creates newPath as a hard link to oldPath, atomically replacing any existing file.
func linkOver(oldPath, newPath string) error {
	tmp := newPath + ".tmp"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Link(oldPath, tmp); err != nil {
		return err
	}
	// If both names already refer to the same file, rename(2) does nothing and leaves tmp in place.
	if err := os.Rename(tmp, newPath); err != nil {
		return err
	}
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsx.SyncDir(filepath.Dir(newPath))
}

// Resume drives the recorded upgrade to completion. Afterwards, either the node is ready with the new binaries, or
// the old ones have been restored and the record holds the reason. The rollback does not need the control plane.
//
// It returns an error if a step failed or ctx is done. The caller must then call Resume again.
func (r *Replacer) Resume(ctx context.Context) error {
	u, err := r.Read()
	if errors.Is(err, errs.NotFound) {
		return r.removeTrialUnit(ctx)
	}
	if err != nil {
		return err
	}
	r.Programs = u.Programs
	if u.Phase == PhaseTrial {
		failure, err := r.trial(ctx)
		if err != nil {
			return err
		}
		if failure == "" {
			r.Log.Info("the node is ready with the new binaries")
			err := os.Remove(r.File)
			if err == nil { // sync before removing the trial unit: with a record but no unit, the upgrade would never finish
				err = fsx.SyncDir(filepath.Dir(r.File))
			}
			if err != nil {
				return errs.E(errs.Unavailable, "finish upgrade", "%w", err)
			}
			return r.removeTrialUnit(ctx)
		}
		r.Log.Error("rolling back to the previous binaries", "why", failure)
		u.Phase, u.Failure = PhaseRollback, failure
		if err := r.save(u); err != nil {
			return err
		}
	}
	if u.Phase == PhaseRollback {
		err := r.restart(ctx, func() error {
			for _, f := range u.Programs.Files() {
				if err := linkOver(f+oldSuffix, f); err != nil {
					return err
				}
			}
			return r.unstage()
		})
		if err != nil {
			return err
		}
		u.Phase = PhaseFailed
		if err := r.save(u); err != nil {
			return err
		}
	}
	return r.removeTrialUnit(ctx)
}

// trial restarts the node with the new binaries. It returns the reason why the node did not become ready, or "" if
// it did.
func (r *Replacer) trial(ctx context.Context) (failure string, err error) {
	err = r.restart(ctx, func() error {
		for _, f := range r.Programs.Files() {
			// If a staged file is missing, an earlier attempt already moved it into place and was then interrupted
			// by a power loss.
			if err := os.Rename(f+newSuffix, f); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			if err := fsx.SyncDir(filepath.Dir(f)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil { // for example, systemd cannot start the new binaries
		return err.Error(), nil
	}
	scale := max(r.TimeScale, 1)
	if failure, err = nodecfg.AwaitReady(ctx, r.StatusDir, "agent", scale.Apply(TrialTimeout), scale.Apply(trialStablePeriod)); failure != "" || err != nil {
		return failure, err
	}
	return r.checkUnitsActive(ctx), nil
}

// checkUnitsActive returns a message about the first of the node's units that is not running, or "" if all are.
func (r *Replacer) checkUnitsActive(ctx context.Context) string {
	for _, name := range r.Systemd.unitsToStart() {
		if err := r.Systemd.Run(ctx, "--quiet", "is-active", name); err != nil {
			return name + " is not running"
		}
	}
	return ""
}

// restart stops the node's units, starting with the agent, calls replace, and starts the units again.
func (r *Replacer) restart(ctx context.Context, replace func() error) error {
	const op = "restart the node"
	ctx = context.WithoutCancel(ctx) // a cancellation would leave the units stopped
	for _, name := range slices.Backward(r.Systemd.unitsToStart()) {
		if err := r.Systemd.Run(ctx, "stop", name); err != nil {
			return errs.Wrap(op, err)
		}
	}
	err := replace()
	if err != nil {
		err = errs.E(errs.Unavailable, op, "%w", err)
	}
	// Remove the old agent's status, so that it is not mistaken for the new agent's.
	if rerr := os.Remove(nodecfg.StatusFile(r.StatusDir, "agent")); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, errs.E(errs.Unavailable, op, "%w", rerr))
	}
	// Start the units even after an error, because it is better to run either version than to leave the node
	// stopped.
	return errors.Join(err, errs.Wrap(op, r.Systemd.Run(ctx, append([]string{"start", "--no-block"}, r.Systemd.unitsToStart()...)...)))
}

// removeTrialUnit disables and removes the trial unit.
func (r *Replacer) removeTrialUnit(ctx context.Context) error {
	const op = "finish upgrade"
	file := filepath.Join(r.Systemd.Dir, TrialUnit)
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := r.Systemd.Run(ctx, "--quiet", "disable", TrialUnit); err != nil {
		return errs.Wrap(op, err)
	}
	if err := os.Remove(file); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := fsx.SyncDir(r.Systemd.Dir); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	return errs.Wrap(op, r.Systemd.Run(ctx, "daemon-reload"))
}
