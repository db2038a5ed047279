package doctor

import (
	"bytes"
	"compress/gzip"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/node/kconfig"
	"github.com/runink/runink/slice/keeper"
)

func TestDoctorKernel(t *testing.T) {
	for release, want := range map[string]string{
		"6.1.0-28-cloud-amd64": OK, "5.14.0": OK, "5.13.19": Lacking, "4.19.0-27-amd64": Lacking,
		"": Unknown, "next": Unknown, "99999999999999999999.1": Unknown,
	} {
		if got := checkKernel(release); got.Result != want || want != OK && got.NextStep == "" {
			t.Errorf("checkKernel(%q) = %+v, want %q, with a next step unless it is ok", release, got, want)
		}
	}
}

func TestDoctorKernelOptions(t *testing.T) {
	var config strings.Builder
	for _, o := range kconfig.Required() {
		if o.Host { // a host does not need the options that only the image uses
			config.WriteString(o.Name + "=" + o.Value + "\n")
		}
	}
	zipped := func(text string) string {
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		if _, err := z.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		if err := z.Close(); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	withoutUserNS := strings.Replace(config.String(), "CONFIG_USER_NS=y", "# CONFIG_USER_NS is not set", 1)
	for _, tc := range []struct {
		name, file, text, result, why string
	}{
		{"in /boot", "boot/config-6.1", config.String(), OK, "/boot/config-6.1"},
		{"in /proc", "proc/config.gz", zipped(config.String()), OK, "/proc/config.gz"},
		{"missing option", "boot/config-6.1", withoutUserNS, Lacking, "CONFIG_USER_NS=y (is n, needed for slices)"},
		{"missing option in /proc", "proc/config.gz", zipped(withoutUserNS), Lacking, "CONFIG_USER_NS"},
		{"for another kernel", "boot/config-5.10", config.String(), Unknown, "neither"},
		{"not gzip", "proc/config.gz", "hello", Unknown, "config.gz"},
		{"truncated", "proc/config.gz", zipped(config.String())[:40], Unknown, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			root := t.TempDir()
			path := filepath.Join(root, tc.file)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(tc.text), 0o644); err != nil {
				t.Fatal(err)
			}
			got := checkKernelConfig(root, "6.1")
			if got.Result != tc.result || !strings.Contains(got.Reason, tc.why) || got.Result != OK && got.NextStep == "" {
				t.Errorf("checkKernelConfig = %+v, want %q with a reason containing %q", got, tc.result, tc.why)
			}
		})
	}
}

func TestDoctorIsolation(t *testing.T) {
	results := func(all []Finding) map[string]string {
		out := map[string]string{}
		for _, f := range all {
			out[f.Name] = f.Result
		}
		return out
	}
	gap := func(feature string) keeper.IsolationGap {
		return keeper.IsolationGap{Feature: feature, Message: feature + " is not enforced", Hint: "fix " + feature}
	}
	for _, tc := range []struct {
		name string
		gaps []keeper.IsolationGap
		root bool
		node bool
		want map[string]string // results other than OK
	}{
		{"an appliance", nil, true, false, map[string]string{}},
		{"no controller", []keeper.IsolationGap{gap("memory")}, true, false, map[string]string{"memory limits": Lacking}},
		{"no cgroup v2", []keeper.IsolationGap{gap("cgroup")}, true, false, map[string]string{
			"cgroup v2": Lacking, "CPU limits": Unknown, "memory limits": Unknown, "process limits": Unknown, "killing a slice whole": Unknown,
		}},
		{"an unprivileged user", []keeper.IsolationGap{gap("users"), gap("network")}, false, false, map[string]string{"a user for each slice": Unknown, "a network for each slice": Unknown}},
		{"root in a container", []keeper.IsolationGap{gap("users")}, true, false, map[string]string{"a user for each slice": Lacking}},
		{"a host that is not a node", []keeper.IsolationGap{gap("watchdog")}, true, false, map[string]string{"fencing past the keeper": Unknown}},
		{"a host with its watchdog", nil, true, true, map[string]string{}},
		{"a host without its watchdog", []keeper.IsolationGap{gap("watchdog")}, true, true, map[string]string{"fencing past the keeper": Lacking}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			all := isolationChecks(tc.gaps, tc.root, tc.node)
			for name, got := range results(all) {
				want, listed := tc.want[name]
				if !listed {
					want = OK
				}
				if got != want {
					t.Errorf("%s: %s, want %s", name, got, want)
				}
			}
			for _, f := range all {
				if f.Result == Lacking && f.NextStep == "" {
					t.Errorf("%s has no next step", f.Name)
				}
			}
		})
	}
}

func TestDoctorClocks(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name   string
		state  int
		status int32
		err    error
		want   string
	}{
		{"synchronised", unix.TIME_OK, 0, nil, OK},
		{"synchronised, leap second pending", unix.TIME_INS, 0, nil, OK},
		{"not synchronised", unix.TIME_ERROR, unix.STA_UNSYNC, nil, Unknown},
		{"permission denied", -1, 0, unix.EPERM, Unknown},
	} {
		if got := clockCheck(tc.state, tc.status, tc.err, now); got.Result != tc.want {
			t.Errorf("%s: clockCheck = %+v, want %q", tc.name, got, tc.want)
		}
	}
	for _, tc := range []struct {
		name   string
		remote time.Time
		offset string
		want   string
	}{
		{"the same", now, "", OK},
		{"within the round trip", now.Add(time.Second), "", OK},
		{"a little behind", now.Add(-30 * time.Second), "", OK},
		{"behind", now.Add(-2 * time.Minute), "", Lacking},
		{"ahead", now.Add(time.Hour), "", Lacking},
		{"ahead on purpose", now.Add(time.Hour), "1h", OK},
	} {
		if got := skewCheck(tc.remote, now, now.Add(2*time.Second), tc.offset); got.Result != tc.want {
			t.Errorf("%s: skewCheck = %+v, want %q", tc.name, got, tc.want)
		}
	}
	n2, n3 := &v1.Node{Name: "n2", ClockAhead: durationpb.New(2 * time.Hour)}, &v1.Node{Name: "n3", ClockAhead: durationpb.New(-12*time.Second - time.Millisecond)}
	for n, want := range map[*v1.Node]string{n2: "the clock of n2 is 2h0m0s ahead of the leader's", n3: "the clock of n3 is 12s behind the leader's"} {
		if got := findingFromProblem(health.OfNode(n)[0]); got.Result != Lacking || got.Reason != want {
			t.Errorf("finding = %+v, want a failure because %s", got, want)
		}
	}
	cert := &x509.Certificate{NotBefore: now, NotAfter: now.Add(24 * time.Hour)}
	for at, want := range map[time.Duration]string{-time.Hour: Lacking, time.Hour: OK, 23 * time.Hour: Warning, 25 * time.Hour: Lacking} {
		if got := checkExpiry("certificate", cert, now.Add(at), "renew it"); got.Result != want || want != OK && got.NextStep == "" {
			t.Errorf("checkExpiry after %s = %+v, want %q", at, got, want)
		}
	}
}

func TestMinGoVersionMatchesTheEngine(t *testing.T) {
	mod, err := os.ReadFile("../../../../pipeline/go.mod.txt")
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("\ngo %d.%d.", minGoVersion[0], minGoVersion[1]); !strings.Contains(string(mod), want) {
		t.Errorf("pipeline/go.mod.txt has no line that starts with %q; update minGoVersion", want[1:])
	}
}

func TestDoctorGoVersion(t *testing.T) {
	for version, want := range map[string]string{"go1.27.0": OK, "go1.28rc1": OK, "go2.0": OK, "go1.9": Lacking, "go1.26.8": Lacking, "devel go1.27-abc": Unknown} {
		if got := goVersionCheck(Finding{Result: Lacking, NextStep: "install"}, version); got.Result != want {
			t.Errorf("goVersionCheck(%s) = %+v, want %q", version, got, want)
		}
	}
	t.Setenv("PATH", t.TempDir())
	for _, f := range append(checkPipelines(t.Context()), checkMachines(t.Context())...) {
		if (f.Name == "Go" || f.Name == "QEMU") && (f.Result != Lacking || f.NextStep == "") {
			t.Errorf("finding with an empty PATH = %+v, want %q with a next step", f, Lacking)
		}
	}
}

func TestDoctorNodeChecks(t *testing.T) {
	leader := &v1.ClusterStatusResponse{AnsweredBy: "n1", Version: "v1", ImageDigest: "sha256:aa", VotersAway: []string{"n3"}}
	healthy := func() *v1.Node {
		return &v1.Node{
			Name: "n2", Role: "worker", State: "ready", BootId: "b", Version: "v1", ImageDigest: "sha256:aa",
			Capacity: &v1.Resources{MilliCpu: 2000, Memory: 1 << 30}, Allocated: &v1.Resources{},
		}
	}
	for _, tc := range []struct {
		name   string
		change func(*v1.Node)
		check  string // the only check whose result is not OK
		result string
	}{
		{"healthy", func(*v1.Node) {}, "", ""},
		{"lost", func(n *v1.Node) { n.State = "lost" }, "state", Lacking},
		{"drained", func(n *v1.Node) { n.State, n.DrainReason = "drained", "new disk" }, "state", Lacking},
		{"unhealthy", func(n *v1.Node) { n.State = "unhealthy" }, "state", Lacking},
		{"not enforced", func(n *v1.Node) { n.NotEnforced = []string{"memory limits of slices: no controller"} }, "memory limits of slices", Lacking},
		{"not enforced, without a reason", func(n *v1.Node) { n.NotEnforced = []string{"cgroup.kill (Linux 5.14)"} }, "cgroup.kill (Linux 5.14)", Lacking},
		{"network boot failing", func(n *v1.Node) { n.Failing = []string{"network boot: no medium"} }, "network boot", Lacking},
		{"a clock that is ahead", func(n *v1.Node) { n.ClockAhead = durationpb.New(2 * time.Hour) }, "clock", Lacking},
		{"another image", func(n *v1.Node) { n.ImageDigest = "sha256:bb" }, "version", Unknown},
		{"no capacity", func(n *v1.Node) { n.Capacity = nil }, "capacity", Lacking},
		{"a control node needs no capacity", func(n *v1.Node) { n.Role, n.State, n.BootId, n.Capacity = "control", "control", "", nil }, "", ""},
		{"a control node is off", func(n *v1.Node) { n.Name, n.Role, n.State = "n3", "control", "control" }, "state", Lacking},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := healthy()
			tc.change(n)
			for _, f := range nodeChecks(n, leader, append(health.OfNode(n), health.VotersAway(leader)...)) {
				switch {
				case f.Name == tc.check && (f.Result != tc.result || f.Reason == "" || f.NextStep == ""):
					t.Errorf("finding = %+v, want %q with a reason and a next step", f, tc.result)
				case f.Name != tc.check && f.Result != OK:
					t.Errorf("finding = %+v, want %q", f, OK)
				}
			}
		})
	}
	warns := func(f Finding) bool { return f.Name == "disks" && f.Result == Warning && f.NextStep != "" }
	if all := nodeChecks(healthy(), leader, []*v1.HealthProblem{health.LowDiskOf("n2")}); !slices.ContainsFunc(all, warns) {
		t.Errorf("a disk that fills up has the findings %+v, want a warning", all)
	}
}

// Every host check that does not pass includes a next step.
func TestDoctorHostChecks(t *testing.T) {
	problem := host.Problem{Name: "clock", Message: "not synchronised", Hint: "start chrony"}
	all := hostChecks(nil, []host.Problem{problem})
	if len(all) != 2 || all[0].Result != OK || all[1].Result != Unknown || all[1].Reason != problem.Message || all[1].NextStep != problem.Hint {
		t.Errorf("findings for a warning = %+v, want a passed join check followed by the warning", all)
	}
	all = hostChecks([]host.Problem{{Name: "cgroup v2", Message: "it has v1", Hint: "boot with v2"}}, nil)
	if len(all) != 1 || all[0].Result != Lacking || all[0].Reason != "it has v1" || all[0].NextStep != "boot with v2" {
		t.Errorf("findings for a blocking problem = %+v, want only a failed join check", all)
	}
}

func TestFindingFromError(t *testing.T) {
	if findingFromError("x", "", errors.New("why")).Result != Lacking {
		t.Error("an error did not produce a failed check")
	}
}
