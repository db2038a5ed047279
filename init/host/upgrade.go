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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/release"
)

// Upgrade is how the replacement of this host's programs goes. It is written down, so that a power cut
// at any moment leaves a host that goes on with it.
type Upgrade struct {
	ID       string           `json:"id"` // request id of who asked for it
	Phase    Phase            `json:"phase"`
	Programs release.Programs `json:"programs"`
	Failure  string           `json:"failure,omitempty"` // why the old programs are back
}

// Phase says what is left to do of an upgrade.
type Phase string

// The phases. An upgrade that went well leaves no record.
const (
	PhaseTrial  Phase = "trial"  // the new programs have to show that the node is ready with them
	PhaseBack   Phase = "back"   // they did not, and the old ones are being put back
	PhaseFailed Phase = "failed" // the old ones are back
)

// Suffixes of the files beside a program: the one that comes, and the one that was there before.
const (
	newSuffix = ".new"
	oldSuffix = ".old"
)

// Replacer replaces the programs of a host's node, and puts the old ones back if the node does not get
// ready. Stage and Begin are the agent's, Try is the trial unit's, which ends the agent.
type Replacer struct {
	Systemd   Systemd
	File      string           // nodecfg.UpgradeFile
	StatusDir string           // nodecfg.StatusDir
	Programs  release.Programs // absolute paths without links
	TimeScale float64
	Log       *slog.Logger
}

// How long the node may take to be ready with new programs, and how long it has to stay so, before the
// time scale.
const (
	TrialPatience = time.Minute
	trialHold     = 10 * time.Second
)

// Fixed says why a host's programs cannot be replaced, with the next step; "" if they can.
func Fixed(ctx context.Context, p release.Programs) string {
	for _, file := range p.Files() {
		if err := CheckProgram(file); err != nil {
			return err.Error()
		}
		if owner := packageOf(ctx, file); owner != "" {
			return fmt.Sprintf("%s belongs to the Debian package %s: install the new package there, then systemctl restart runink-watchdog runink-keeper runink-agent", file, owner)
		}
		if err := unix.Access(filepath.Dir(file), unix.W_OK); err != nil {
			return fmt.Sprintf("%s cannot be written (%v): replace the programs there by hand, then systemctl restart runink-watchdog runink-keeper runink-agent", filepath.Dir(file), err)
		}
	}
	return ""
}

// packageOf names the Debian package that a file is from; "" where there is none, or no dpkg.
func packageOf(ctx context.Context, file string) string {
	out, err := exec.CommandContext(ctx, "dpkg-query", "--search", file).Output()
	if err != nil {
		return ""
	}
	name, _, _ := strings.Cut(string(out), ":")
	return name
}

// Read returns the record of the last upgrade. NotFound if there is none, or it went well.
func (r *Replacer) Read() (Upgrade, error) {
	const op = "read the state of the upgrade"
	var u Upgrade
	data, err := os.ReadFile(r.File)
	if errors.Is(err, fs.ErrNotExist) {
		return u, errs.E(errs.NotFound, op, "%w", err)
	}
	if err != nil {
		return u, errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := json.Unmarshal(data, &u); err != nil {
		return u, errs.E(errs.Corrupt, op, "%s: %w", r.File, err)
	}
	return u, nil
}

func (r *Replacer) save(u Upgrade) error {
	data, err := json.Marshal(u)
	if err != nil {
		return errs.E(errs.Internal, "record the upgrade", "%w", err)
	}
	if err := fsx.WriteFileAtomic(r.File, data, 0o600); err != nil {
		return errs.E(errs.Unavailable, "record the upgrade", "%w", err)
	}
	return nil
}

// Stage unpacks a release beside the programs that run, and has the new runink say its version: one for
// another machine is refused here. It replaces nothing. Of the release's other programs it takes those that the host
// has, and it returns what it has staged.
func (r *Replacer) Stage(ctx context.Context, archive io.Reader) (release.Programs, error) {
	const op = "stage programs"
	p := release.Programs{Runink: r.Programs.Runink, Engine: r.Programs.Engine}
	var staged []string
	for _, f := range p.Files() {
		staged = append(staged, f+newSuffix)
	}
	others := map[string]string{}
	for _, name := range release.OtherNames() {
		if _, err := os.Stat(p.Other(name)); err == nil {
			others[name] = p.Other(name) + newSuffix
		}
	}
	var err error
	if p.Others, err = release.Unpack(archive, p.Names(), staged, others); err != nil {
		return p, errors.Join(err, r.unstage())
	}
	if out, err := exec.CommandContext(ctx, p.Runink+newSuffix, "version", "--client").CombinedOutput(); err != nil {
		return p, errors.Join(errs.E(errs.Invalid, op, "the new program does not run on this host: %w: %s", err, strings.TrimSpace(string(out))), r.unstage())
	}
	return p, nil
}

// unstage removes what Stage wrote.
func (r *Replacer) unstage() error {
	var all error
	p := r.Programs
	p.Others = release.OtherNames()
	for _, f := range p.Files() {
		if err := os.Remove(f + newSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			all = errors.Join(all, err)
		}
	}
	return all
}

// Begin keeps the present programs, records the upgrade and starts the trial unit, which ends the caller
// if that is the agent. What is staged is in place when the trial has begun.
func (r *Replacer) Begin(ctx context.Context, id string, staged release.Programs) (err error) {
	const op = "begin upgrade"
	defer func() {
		if err == nil {
			return
		}
		// Nothing of it may begin at the next boot.
		if rerr := os.Remove(r.File); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
			err = errors.Join(err, rerr)
		}
		err = errors.Join(err, r.over(ctx), r.unstage())
	}()
	// The unit of the last upgrade may still be removing itself, and would remove this one's.
	if r.Systemd.Run(ctx, "--quiet", "is-active", TrialUnit) == nil {
		if err := r.Systemd.Run(ctx, "stop", TrialUnit); err != nil {
			return errs.Wrap(op, err)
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
	// The unit is there for every boot to come before there is anything for it to do. systemctl does not sync
	// its links.
	if err := fsx.SyncDir(filepath.Join(r.Systemd.Dir, "multi-user.target.wants")); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := r.save(Upgrade{ID: id, Phase: PhaseTrial, Programs: staged}); err != nil {
		return err
	}
	return errs.Wrap(op, r.Systemd.Run(ctx, "start", "--no-block", unit.Name))
}

// linkOver makes to another name of the file from, whatever was there.
func linkOver(from, to string) error {
	tmp := to + ".tmp"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Link(from, tmp); err != nil {
		return err
	}
	// rename(2) does nothing where both are names of one file already, and leaves the first.
	if err := os.Rename(tmp, to); err != nil {
		return err
	}
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsx.SyncDir(filepath.Dir(to))
}

// Try goes on with the upgrade that is recorded until it is over, whichever way: the node is ready with
// the new programs, or it has the old ones again, and the record says why. It needs no control plane to
// go back.
//
// Errors: something could not be done, or ctx ended; then it is called again.
func (r *Replacer) Try(ctx context.Context) error {
	u, err := r.Read()
	if errors.Is(err, errs.NotFound) {
		return r.over(ctx)
	}
	if err != nil {
		return err
	}
	r.Programs = u.Programs
	if u.Phase == PhaseTrial {
		why, err := r.trial(ctx)
		if err != nil {
			return err
		}
		if why == "" {
			r.Log.Info("the node is ready with the new programs")
			err := os.Remove(r.File)
			if err == nil { // before the trial unit goes: with a record and no unit, the upgrade would never end
				err = fsx.SyncDir(filepath.Dir(r.File))
			}
			if err != nil {
				return errs.E(errs.Unavailable, "end upgrade", "%w", err)
			}
			return r.over(ctx)
		}
		r.Log.Error("the node goes back to the programs that it had", "why", why)
		u.Phase, u.Failure = PhaseBack, why
		if err := r.save(u); err != nil {
			return err
		}
	}
	if u.Phase == PhaseBack {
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
	return r.over(ctx)
}

// trial starts the node with the new programs, and says why it is not ready with them; "" if it is.
func (r *Replacer) trial(ctx context.Context) (why string, err error) {
	err = r.restart(ctx, func() error {
		for _, f := range r.Programs.Files() {
			// One that is gone was put in place before a power cut.
			if err := os.Rename(f+newSuffix, f); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			if err := fsx.SyncDir(filepath.Dir(f)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil { // systemd does not start them, say
		return err.Error(), nil
	}
	scaled := func(d time.Duration) time.Duration { return time.Duration(float64(d) * max(r.TimeScale, 1)) }
	if why, err = nodecfg.AwaitReady(ctx, r.StatusDir, "agent", scaled(TrialPatience), scaled(trialHold)); why != "" || err != nil {
		return why, err
	}
	return r.unitsRun(ctx), nil
}

// unitsRun says which of the node's units does not run; "" if all do.
func (r *Replacer) unitsRun(ctx context.Context) string {
	for _, name := range r.Systemd.startNames() {
		if err := r.Systemd.Run(ctx, "--quiet", "is-active", name); err != nil {
			return name + " does not run"
		}
	}
	return ""
}

// restart has replace done while the node's units are stopped, the agent first, and starts them.
func (r *Replacer) restart(ctx context.Context, replace func() error) error {
	const op = "restart the node"
	ctx = context.WithoutCancel(ctx) // whoever stops this would leave a node without its units
	for _, name := range slices.Backward(r.Systemd.startNames()) {
		if err := r.Systemd.Run(ctx, "stop", name); err != nil {
			return errs.Wrap(op, err)
		}
	}
	err := replace()
	if err != nil {
		err = errs.E(errs.Unavailable, op, "%w", err)
	}
	// What the agent said last is no word of the one that starts.
	if rerr := os.Remove(nodecfg.StatusFile(r.StatusDir, "agent")); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
		err = errors.Join(err, errs.E(errs.Unavailable, op, "%w", rerr))
	}
	// Also after an error: some programs are better than none.
	return errors.Join(err, errs.Wrap(op, r.Systemd.Run(ctx, append([]string{"start", "--no-block"}, r.Systemd.startNames()...)...)))
}

// over removes the trial unit.
func (r *Replacer) over(ctx context.Context) error {
	const op = "end upgrade"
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
