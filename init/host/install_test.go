package host

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func sampleUnits() []Unit {
	return Units(UnitOptions{Binary: "/usr/local/bin/runink", Engine: "/usr/local/bin/runink-engine", TimeScale: 1})
}

// fakeSystemd records the commands that it receives, and fails those that start with failPrefix.
type fakeSystemd struct {
	Systemd
	commands   []string
	failPrefix string
	enabled    bool
}

func newFakeSystemd(t *testing.T) *fakeSystemd {
	t.Helper()
	f := &fakeSystemd{}
	f.Dir = t.TempDir()
	if err := os.Mkdir(filepath.Join(f.Dir, "multi-user.target.wants"), 0o755); err != nil {
		t.Fatal(err)
	}
	f.Run = func(_ context.Context, args ...string) error {
		args = slices.DeleteFunc(args, func(s string) bool { return strings.HasPrefix(s, "--quiet") })
		f.commands = append(f.commands, strings.Join(args, " "))
		switch {
		case f.failPrefix != "" && strings.HasPrefix(strings.Join(args, " "), f.failPrefix):
			return errors.New("no")
		case args[0] == "is-enabled" && !f.enabled:
			return errors.New("disabled")
		case args[0] == "enable":
			f.enabled = true
		}
		return nil
	}
	return f
}

// files returns the names of the installed unit files.
func (f *fakeSystemd) files(t *testing.T) []string {
	t.Helper()
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, e := range entries {
		if !e.IsDir() {
			out = append(out, e.Name())
		}
	}
	return out
}

func TestInstallTwiceAndRemoveTwice(t *testing.T) {
	f := newFakeSystemd(t)
	changes, err := f.Install(t.Context(), sampleUnits())
	if err != nil || len(changes) != 5 { // four unit files, plus one line for enabling them
		t.Fatalf("Install() = %q, %v; want 5 changes", changes, err)
	}
	want := []string{
		"daemon-reload", "is-enabled runink-watchdog.service runink-keeper.service runink-agent.service",
		"enable runink-watchdog.service runink-keeper.service runink-agent.service",
		"start --no-block runink-watchdog.service runink-keeper.service runink-agent.service",
	}
	if !slices.Equal(f.commands, want) {
		t.Errorf("commands of Install = %q, want %q", f.commands, want)
	}
	f.commands = nil
	if changes, err = f.Install(t.Context(), sampleUnits()); err != nil || len(changes) != 0 {
		t.Errorf("second Install() = %q, %v; want no changes", changes, err)
	}
	if slices.Contains(f.commands, "daemon-reload") || strings.Contains(strings.Join(f.commands, ";"), "restart") {
		t.Errorf("commands of the second Install = %q, want no reload or restart", f.commands)
	}
	f.commands = nil
	if changes, err = f.Remove(t.Context()); err != nil || len(changes) != 4 || len(f.files(t)) != 0 {
		t.Errorf("Remove() = %q, %v with files %q remaining; want 4 changes and no files", changes, err, f.files(t))
	}
	want = []string{
		"disable --now runink-agent.service", "disable --now runink-keeper.service", "disable --now runink-watchdog.service",
		"stop runink.slice", "daemon-reload",
	}
	if !slices.Equal(f.commands, want) {
		t.Errorf("commands of Remove = %q, want %q", f.commands, want)
	}
	f.commands = nil
	if changes, err = f.Remove(t.Context()); err != nil || len(changes) != 0 || len(f.commands) != 0 {
		t.Errorf("second Remove() = %q, %v with commands %q; want no changes and no commands", changes, err, f.commands)
	}
}

// A changed unit is rewritten and reported, but not restarted, because that would kill slices.
func TestInstallChanged(t *testing.T) {
	f := newFakeSystemd(t)
	if _, err := f.Install(t.Context(), sampleUnits()); err != nil {
		t.Fatal(err)
	}
	f.commands = nil
	units := sampleUnits()
	units[2].Text += "# another\n"
	changes, err := f.Install(t.Context(), units)
	if err != nil || len(changes) != 2 || !strings.HasPrefix(changes[0], "changed ") || !strings.Contains(changes[1], "systemctl restart "+units[2].Name+" ") {
		t.Errorf("Install() = %q, %v; want the changed file and a restart note", changes, err)
	}
	for _, a := range f.commands {
		if strings.HasPrefix(a, "restart") || strings.HasPrefix(a, "stop") {
			t.Errorf("unexpected command %q", a)
		}
	}
}

// An installation that fails halfway leaves the files unchanged.
func TestInstallRollsBackOnFailure(t *testing.T) {
	for _, failPrefix := range []string{"daemon-reload", "enable", "start"} {
		t.Run(failPrefix, func(t *testing.T) {
			f := newFakeSystemd(t)
			const originalUnit = "# an administrator's\n"
			if err := os.WriteFile(filepath.Join(f.Dir, KeeperUnit), []byte(originalUnit), 0o644); err != nil {
				t.Fatal(err)
			}
			f.failPrefix = failPrefix
			if changes, err := f.Install(t.Context(), sampleUnits()); err == nil {
				t.Errorf("Install() succeeded with changes %q, want an error", changes)
			}
			got, err := os.ReadFile(filepath.Join(f.Dir, KeeperUnit))
			if err != nil || string(got) != originalUnit || len(f.files(t)) != 1 {
				t.Errorf("files = %q, keeper unit = %q, %v; want only the original keeper unit", f.files(t), got, err)
			}
			if commands := strings.Join(f.commands, ";"); strings.Contains(commands, ";enable ") != strings.Contains(commands, ";disable ") {
				t.Errorf("commands = %q, want a disable if and only if there was an enable", commands)
			}
		})
	}
}

// The units contain the host-specific settings, correctly quoted, and stopping one unit never stops another.
func TestUnits(t *testing.T) {
	textByName := map[string]string{}
	for _, u := range Units(UnitOptions{
		Binary: "/opt/run ink%/runink", Engine: "/opt/e$/runink-engine", Advertise: []string{"10.0.0.7", "fd00::7"}, Unenforced: true, TimeScale: 3,
	}) {
		textByName[u.Name] = u.Text
	}
	for name, want := range map[string][]string{
		KeeperUnit: {
			`ExecStart="/opt/run ink%%/runink" keeper --delegated --config /var/lib/runink/config.json --unenforced`,
			"Delegate=cpu cpuset memory pids", "Slice=runink.slice", "TimeoutStopSec=45\n", "WatchdogSec=90\n", "TasksMax=infinity", "LimitMEMLOCK=infinity",
		},
		AgentUnit: {
			`--engine /opt/e$$/runink-engine --advertise 10.0.0.7,fd00::7 --unenforced`, "Slice=runink.slice", "TimeoutStopSec=60\n",
		},
		WatchdogUnit: {`watchdog --config /var/lib/runink/config.json`, "OOMScoreAdjust=-1000", "Restart=always"},
		SliceUnit:    {"MemoryMin=256M", "MemorySwapMax=0"},
	} {
		for _, w := range want {
			if !strings.Contains(textByName[name], w) {
				t.Errorf("%s does not contain %q:\n%s", name, w, textByName[name])
			}
		}
	}
	for _, bad := range []string{"PartOf=", "BindsTo=", "Requires="} {
		if strings.Contains(textByName[AgentUnit]+textByName[KeeperUnit], bad) {
			t.Errorf("units contain %s, so stopping one unit would stop another", bad)
		}
	}
}

// systemd itself must be able to parse the units.
func TestUnitsAreWellFormed(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Log("systemd-analyze is not installed; TestJoinUnderSystemd in tools/e2e/systemd loads the units with systemd")
		return
	}
	dir := t.TempDir()
	args := []string{"verify", "--man=no", "--recursive-errors=no"}
	for _, u := range Units(UnitOptions{Binary: "/bin/true", Engine: "/bin/true", Control: true, TimeScale: 1}) {
		f := filepath.Join(dir, u.Name)
		if err := os.WriteFile(f, []byte(u.Text), 0o644); err != nil {
			t.Fatal(err)
		}
		args = append(args, f)
	}
	if out, err := exec.Command("systemd-analyze", args...).CombinedOutput(); err != nil {
		t.Errorf("systemd-analyze: %v\n%s", err, out)
	}
}

func TestSubmitOnlyHostRunsOnlyTheAgent(t *testing.T) {
	f := newFakeSystemd(t)
	units := Units(UnitOptions{Binary: "/bin/true", Engine: "/bin/true", SubmitOnly: true})
	if _, err := f.Install(t.Context(), units); err != nil {
		t.Fatal(err)
	}
	all := strings.Join(f.commands, "\n") + units[len(units)-1].Text
	if !f.IsSubmitOnly() || !strings.Contains(all, "start --no-block "+AgentUnit) || !strings.Contains(all, "--submit-only") || strings.Contains(all, KeeperUnit) {
		t.Errorf("the commands and the agent's unit are:\n%s", all)
	}
}
