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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/release"
)

// upgraded is a host whose programs are shell scripts. Its agent is ready once its units start, if
// runink has the word "good".
type upgraded struct {
	*Replacer
	*fake
	t *testing.T
	// cut ends the process, as a power cut does, before systemd does what begins with it.
	cut string
}

func newUpgraded(t *testing.T) *upgraded {
	t.Helper()
	dir := t.TempDir()
	u := &upgraded{t: t, fake: newFake(t)}
	u.Replacer = &Replacer{
		File: filepath.Join(dir, "upgrade.json"), StatusDir: dir, Log: slog.New(slog.DiscardHandler),
		Programs: release.Programs{Runink: filepath.Join(dir, "runink"), Engine: filepath.Join(dir, "runink-engine"), Others: []string{"runink-job"}},
	}
	run := u.fake.Run
	u.Replacer.Systemd = Systemd{Dir: u.Dir, Run: func(ctx context.Context, args ...string) error {
		if u.cut != "" && strings.HasPrefix(strings.Join(args, " "), u.cut) {
			panic(u.cut)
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

func (u *upgraded) write(p release.Programs, what string) {
	u.t.Helper()
	for _, f := range p.Files() {
		if err := os.WriteFile(f, []byte("#!/bin/sh\n# "+what+"\n"), 0o755); err != nil {
			u.t.Fatal(err)
		}
	}
}

func (u *upgraded) read(file string) string {
	u.t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		u.t.Fatal(err)
	}
	return string(data)
}

// stage has the host ready to try programs.
func (u *upgraded) stage(what string) {
	u.t.Helper()
	dir := u.t.TempDir()
	p := release.Programs{Runink: filepath.Join(dir, "runink"), Engine: filepath.Join(dir, "runink-engine"), Others: release.OtherNames()}
	u.write(p, what)
	var b bytes.Buffer
	if err := release.Pack(&b, p.Names(), p.Files()); err != nil {
		u.t.Fatal(err)
	}
	staged, err := u.Stage(u.t.Context(), &b)
	if err := errors.Join(err, u.Begin(u.t.Context(), "r1", staged)); err != nil {
		u.t.Fatal(err)
	}
	if !slices.Equal(staged.Others, []string{"runink-job"}) {
		u.t.Errorf("it staged %q, and the host has only runink-job", staged.Others)
	}
}

// runs checks that all programs are what is said, and that nothing of the upgrade is under way.
func (u *upgraded) runs(what string) {
	u.t.Helper()
	for _, f := range u.Programs.Files() {
		if !strings.Contains(u.read(f), what) {
			u.t.Errorf("%s is %q, want %s", f, u.read(f), what)
		}
		if _, err := os.Stat(f + newSuffix); !errors.Is(err, fs.ErrNotExist) {
			u.t.Errorf("%s%s is left: %v", f, newSuffix, err)
		}
		if !strings.Contains(u.read(f+oldSuffix), "good old") {
			u.t.Errorf("the old program is not kept beside %s", f)
		}
	}
	if left := u.files(u.t); len(left) > 0 {
		u.t.Errorf("units are left: %q", left)
	}
}

func TestUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUpgraded(t)
		u.stage("good new")
		if r, err := u.Read(); err != nil || r.ID != "r1" || r.Phase != PhaseTrial {
			t.Errorf("before the trial: %+v, %v", r, err)
		}
		if !strings.Contains(u.read(u.Programs.Runink), "good old") {
			t.Error("the new program is in place before the trial")
		}
		if err := u.Try(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.runs("good new")
		if _, err := u.Read(); !errors.Is(err, errs.NotFound) {
			t.Errorf("the record is left: %v", err)
		}
		if err := u.Try(t.Context()); err != nil { // by a unit that was started once more
			t.Error(err)
		}
	})
}

func TestUpgradeGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUpgraded(t)
		u.stage("bad new")
		if err := u.Try(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.runs("good old")
		r, err := u.Read()
		if err != nil || r.Phase != PhaseFailed || r.ID != "r1" || !strings.Contains(r.Failure, "not ready within 1m0s") {
			t.Errorf("%+v, %v", r, err)
		}
		// The next one forgets it.
		u.stage("good new")
		if err := u.Try(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.runs("good new")
	})
}

// Wherever the power goes, the host ends with programs that work.
func TestUpgradeCutOff(t *testing.T) {
	for _, what := range []string{"good new", "bad new"} {
		for _, cut := range []string{"stop " + AgentUnit, "stop " + WatchdogUnit, "start", "--quiet disable", "daemon-reload"} {
			t.Run(fmt.Sprintf("%s, %s", what, cut), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					u := newUpgraded(t)
					u.stage(what)
					func() {
						defer func() {
							if recover() == nil {
								t.Errorf("nothing was cut off at %q", cut)
							}
						}()
						u.cut = cut
						if err := u.Try(t.Context()); err != nil {
							t.Error(err)
						}
					}()
					u.cut = ""
					if err := u.Try(t.Context()); err != nil {
						t.Fatal(err)
					}
					want := what
					if what == "bad new" {
						want = "good old"
					}
					u.runs(want)
				})
			})
		}
	}
}

func TestStageRefuses(t *testing.T) {
	u := newUpgraded(t)
	if _, err := u.Stage(t.Context(), strings.NewReader("no archive")); errs.KindOf(err) != errs.Corrupt {
		t.Errorf("no archive: %v", err)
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
		t.Errorf("of another machine: %v", err)
	}
	for _, f := range u.Programs.Files() {
		if _, err := os.Stat(f + newSuffix); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s%s is left: %v", f, newSuffix, err)
		}
	}
}
