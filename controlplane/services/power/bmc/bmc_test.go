package bmc

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/servers"
)

func wantProblem(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || errs.HintOf(err) == "" || !strings.Contains(err.Error()+errs.HintOf(err), want) {
		t.Errorf("got %v, want %q and a hint", err, want)
	}
}

func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestSwitching(t *testing.T) {
	for name, start := range map[string]func(servers.Owner) *servers.BMC{"ipmi": servers.StartIPMI, "redfish": servers.StartRedfish} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := start(t)
			address := Address{b.URL, b.Fingerprint}
			_, err := Open(t.Context(), address, "wrong")
			wantProblem(t, err, "refuses user runink")
			s, err := Open(t.Context(), address, b.Password)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			for _, o := range []struct {
				action Action
				boot   string
				want   State
			}{{Off, "", IsOff}, {Cycle, "network", IsOn}, {On, "disk", IsOn}, {Cycle, "cd", IsOn}, {Off, "", IsOff}} {
				if got, err := s.Switch(t.Context(), o.action, o.boot); err != nil || got != o.want {
					t.Fatalf("%v: the machine is %s: %v", o, got, err)
				}
			}
			if got := b.Orders(t); got != "boot pxe, power 1, boot default, boot cdrom, power 0, power 1, power 0" || s.Address == address {
				t.Errorf("the machine at %v was told: %s", s.Address, got)
			}
			b.Stick(t)
			if got, err := s.Switch(briefly(t), On, ""); got != Changing || err != nil {
				t.Errorf("a machine that stays off is %s: %v", got, err)
			}
			b.Hang(t)
			_, err = Open(briefly(t), address, b.Password)
			wantProblem(t, err, "does not answer")
		})
	}
}

func TestWrongAddresses(t *testing.T) {
	b := servers.StartRedfish(t)
	_, host, _ := strings.Cut(b.URL, "@")
	for a, want := range map[Address]string{
		{b.URL, ""}:                                 "--fingerprint " + b.Fingerprint,
		{b.URL, "sha256:00"}:                        "is not pinned",
		{"https://runink@" + host, ""}:              "write redfish://USER@HOST",
		{"ipmi://runink:secret@" + host, ""}:        "has a password",
		{"ipmi://runink@" + host + "?cipher=0", ""}: "cipher=3 or 17",
	} {
		_, err := Open(t.Context(), a, b.Password)
		wantProblem(t, err, want)
	}
}

// DMTF's own client must be able to do with the stand-in what ours does.
func TestStandInSpeaksRedfish(t *testing.T) {
	b := servers.StartRedfish(t)
	_, host, _ := strings.Cut(b.URL, "@")
	for _, command := range []string{"setBootOverride Once Pxe", "reset On"} {
		args := strings.Fields("-S Always -u runink -p " + b.Password + " -r " + host + " Systems -1 " + command)
		if out, err := exec.CommandContext(t.Context(), "redfishtool", args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	if got := b.Orders(t); got != "boot pxe, power 1" {
		t.Errorf("the machine was told: %s", got)
	}
}
