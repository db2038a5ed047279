package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/tools/testenv"
)

// upgradeHost is a fake host whose binaries are shell scripts. Its agent becomes ready when the units start,
// provided that the runink script contains the word "good".
type upgradeHost struct {
	*Replacer
	*fakeSystemd
	t *testing.T
	// cutAt simulates a power cut just before systemd runs a command that starts with this text.
	cutAt string
}

func newUpgradeHost(t *testing.T) *upgradeHost {
	t.Helper()
	dir := t.TempDir()
	u := &upgradeHost{t: t, fakeSystemd: newFakeSystemd(t)}
	u.Replacer = &Replacer{
		File: filepath.Join(dir, "upgrade.json"), StatusDir: dir, Log: slog.New(slog.DiscardHandler),
		Programs: release.Programs{Runink: filepath.Join(dir, "runink"), Engine: filepath.Join(dir, "runink-engine"), Optional: []string{"runink-job"}},
	}
	run := u.fakeSystemd.Run
	u.Replacer.Systemd = Systemd{Dir: u.Dir, Run: func(ctx context.Context, args ...string) error {
		if u.cutAt != "" && strings.HasPrefix(strings.Join(args, " "), u.cutAt) {
			panic(u.cutAt)
		}
		if args[0] == "start" && slices.Contains(args, AgentUnit) && strings.Contains(u.read(u.Programs.Runink), "good") {
			if err := nodecfg.WriteStatus(dir, "agent", nodecfg.Status{State: nodecfg.StateReady}); err != nil {
				return err
			}
		}
		return run(ctx, args...)
	}}
	u.write(u.Programs, "good old")
	if err := nodecfg.WriteStatus(dir, "agent", nodecfg.Status{State: nodecfg.StateReady}); err != nil {
		t.Fatal(err)
	}
	return u
}

func (u *upgradeHost) write(p release.Programs, content string) {
	u.t.Helper()
	for _, f := range p.Files() {
		if err := os.WriteFile(f, []byte("#!/bin/sh\n# "+content+"\n"), 0o755); err != nil {
			u.t.Fatal(err)
		}
	}
}

func (u *upgradeHost) read(file string) string {
	u.t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		u.t.Fatal(err)
	}
	return string(data)
}

// stage stages new binaries and begins the upgrade.
func (u *upgradeHost) stage(content string) {
	u.t.Helper()
	dir := u.t.TempDir()
	p := release.Programs{Runink: filepath.Join(dir, "runink"), Engine: filepath.Join(dir, "runink-engine"), Optional: release.OptionalNames()}
	u.write(p, content)
	var b bytes.Buffer
	if err := release.Pack(&b, p.Names(), p.Files()); err != nil {
		u.t.Fatal(err)
	}
	staged, err := u.Stage(u.t.Context(), &b)
	if err := errors.Join(err, u.Begin(u.t.Context(), "r1", staged)); err != nil {
		u.t.Fatal(err)
	}
	if !slices.Equal(staged.Optional, []string{"runink-job"}) {
		u.t.Errorf("staged %q, but the host has only runink-job", staged.Optional)
	}
}

// expectInstalled checks that all binaries contain the given text, and that no upgrade is in progress.
func (u *upgradeHost) expectInstalled(content string) {
	u.t.Helper()
	for _, f := range u.Programs.Files() {
		if !strings.Contains(u.read(f), content) {
			u.t.Errorf("content of %s = %q, want it to contain %s", f, u.read(f), content)
		}
		if _, err := os.Stat(f + newSuffix); !errors.Is(err, fs.ErrNotExist) {
			u.t.Errorf("%s%s was left behind: %v", f, newSuffix, err)
		}
		if !strings.Contains(u.read(f+oldSuffix), "good old") {
			u.t.Errorf("the old version of %s was not kept", f)
		}
	}
	if leftovers := u.files(u.t); len(leftovers) > 0 {
		u.t.Errorf("units left behind: %q", leftovers)
	}
}

func TestUpgrade(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeHost(t)
		u.stage("good new")
		if r, err := u.Read(); err != nil || r.ID != "r1" || r.Phase != PhaseTrial {
			t.Errorf("record before the trial = %+v, %v; want ID r1 in PhaseTrial", r, err)
		}
		if !strings.Contains(u.read(u.Programs.Runink), "good old") {
			t.Error("the new binary is in place before the trial")
		}
		if err := u.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.expectInstalled("good new")
		if _, err := u.Read(); !errors.Is(err, errs.NotFound) {
			t.Errorf("the upgrade record was left behind: %v", err)
		}
		if err := u.Resume(t.Context()); err != nil { // as if the unit had been started again
			t.Error(err)
		}
	})
}

func TestUpgradeRollback(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeHost(t)
		u.stage("bad new")
		if err := u.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.expectInstalled("good old")
		r, err := u.Read()
		if err != nil || r.Phase != PhaseFailed || r.ID != "r1" || !strings.Contains(r.Failure, "not ready within 1m0s") {
			t.Errorf("record = %+v, %v; want ID r1 in PhaseFailed after a timeout", r, err)
		}
		// The next upgrade replaces the failed record.
		u.stage("good new")
		if err := u.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.expectInstalled("good new")
	})
}

// After a power cut at any point, the host ends up with working binaries.
func TestUpgradePowerCut(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	for _, content := range []string{"good new", "bad new"} {
		for _, cut := range []string{"stop " + AgentUnit, "stop " + WatchdogUnit, "start", "--quiet disable", "daemon-reload"} {
			t.Run(fmt.Sprintf("%s, %s", content, cut), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					u := newUpgradeHost(t)
					u.stage(content)
					func() {
						defer func() {
							if recover() == nil {
								t.Errorf("the power cut at %q never happened", cut)
							}
						}()
						u.cutAt = cut
						if err := u.Resume(t.Context()); err != nil {
							t.Error(err)
						}
					}()
					u.cutAt = ""
					if err := u.Resume(t.Context()); err != nil {
						t.Fatal(err)
					}
					want := content
					if content == "bad new" {
						want = "good old"
					}
					u.expectInstalled(want)
				})
			})
		}
	}
}

func TestStageRejectsInvalidRelease(t *testing.T) {
	u := newUpgradeHost(t)
	if _, err := u.Stage(t.Context(), strings.NewReader("no archive")); errs.KindOf(err) != errs.Corrupt {
		t.Errorf("Stage() with an invalid archive = %v, want Corrupt", err)
	}
	dir := t.TempDir()
	p := release.Programs{Runink: filepath.Join(dir, "runink"), Engine: filepath.Join(dir, "runink-engine")}
	for _, f := range p.Files() {
		if err := os.WriteFile(f, []byte("\x7fELF of another machine"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if err := release.Pack(&b, release.ProgramNames(), p.Files()); err != nil {
		t.Fatal(err)
	}
	if _, err := u.Stage(t.Context(), &b); errs.KindOf(err) != errs.Invalid || !strings.Contains(err.Error(), "does not run on this host") {
		t.Errorf("Stage() with a binary for another architecture = %v, want Invalid", err)
	}
	for _, f := range u.Programs.Files() {
		if _, err := os.Stat(f + newSuffix); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s%s was left behind: %v", f, newSuffix, err)
		}
	}
}

func TestReturnToPreviousBinaries(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeHost(t)
		previous, err := release.HashFile(u.Programs.Runink)
		u.stage("good new")
		if err := errors.Join(err, u.Resume(t.Context())); err != nil {
			t.Fatal(err)
		}
		if _, err := u.StagePrevious("sha256:other"); !errors.Is(err, errs.NotFound) {
			t.Errorf("StagePrevious of another release: got %v, want NotFound", err)
		}
		files := u.Programs.Files()
		staged, err := u.StagePrevious(previous)
		if err := errors.Join(err, u.Begin(t.Context(), "r2", staged), u.Resume(t.Context())); err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			if !strings.Contains(u.read(f), "good old") || !strings.Contains(u.read(f+oldSuffix), "good new") {
				t.Errorf("%s has not changed places with its backup", f)
			}
		}
	})
}
