package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/errs"
)

// --print-units shows the units that would be installed, and needs no cluster arguments.
func TestPrintUnits(t *testing.T) {
	out, stderr, status := runink(t, "", "join", "--print-units", "--engine", "/opt/engine", "--advertise", "10.0.0.7", "--timescale", "2")
	if status != clibase.ExitOK {
		t.Fatalf("join --print-units: status %d, want 0\n%s", status, stderr)
	}
	for _, want := range []string{
		"# /etc/systemd/system/" + host.KeeperUnit, "# /etc/systemd/system/" + host.SliceUnit, "Delegate=cpu cpuset memory pids",
		"--engine /opt/engine --advertise 10.0.0.7\n", "TimeoutStopSec=30\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
}

// Each of these commands is rejected before it inspects or changes the host.
func TestJoinHostRejectsInvalidInput(t *testing.T) {
	validArgs := []string{"join", "--cluster", "c", "--node", "n", "--join", "127.0.0.1:1", "--ca", "sha256:" + strings.Repeat("a", 64)}
	for _, tc := range []struct {
		name string
		args []string
		want string
		root bool
	}{
		{"not a node yet", []string{"join"}, "/var/lib/runink/config.json", false},
		{"a control node without an agent", append(validArgs, "--role", "control", "--token", "x"), "cannot have only the role control", true},
		{"a different state directory", append(validArgs, "--state-dir", "/srv/runink"), "the systemd units always keep their state in", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			want := tc.want
			if tc.root && os.Geteuid() != 0 {
				want = "this user is not root"
			}
			if _, stderr, status := runink(t, "", tc.args...); status == clibase.ExitOK || !strings.Contains(stderr, want) {
				t.Errorf("status %d, stderr %q; want a failure containing %q", status, stderr, want)
			}
		})
	}
}

// `runink leave` fails on a machine that is not a node.
func TestLeaveOnNonNode(t *testing.T) {
	want, code := "this host is not a node", clibase.ExitNotFound
	if os.Geteuid() != 0 {
		want, code = "this user is not root", clibase.ExitDenied
	}
	if _, stderr, status := runink(t, "", "leave"); status != code || !strings.Contains(stderr, want) {
		t.Errorf("leave: status %d, stderr %q; want status %d and %q", status, stderr, code, want)
	}
}

// The processes that PID 1 normally starts print a hint if PID 1 has not written their configuration.
func TestNodeProcessesWithoutAConfiguration(t *testing.T) {
	nowhere := filepath.Join(t.TempDir(), "config.json")
	for _, name := range []string{"agent", "netd", "server", "join"} {
		_, err := runCommand(t, name, "--config", nowhere)
		if errs.KindOf(err) != errs.NotFound || !strings.Contains(err.Error(), "--config: ") || !strings.Contains(err.Error(), nowhere) {
			t.Errorf("%s: error = %v, want NotFound for --config", name, err)
		}
		if hint := errs.HintOf(err); !strings.HasPrefix(hint, "PID 1 writes that file on an appliance; ") || !strings.Contains(hint, "other ") {
			t.Errorf("%s: hint = %q, want advice for both appliances and other machines", name, hint)
		}
	}
}
