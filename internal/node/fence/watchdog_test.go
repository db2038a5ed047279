package fence

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// watchdogFixture is a watchdog that uses regular files and a fake clock.
type watchdogFixture struct {
	Watchdog
	t       *testing.T
	now     time.Duration
	asleep  time.Duration // the part of now that was spent suspended
	reboots []string
}

func newWatchdogFixture(t *testing.T) *watchdogFixture {
	t.Helper()
	dir := t.TempDir()
	s := &watchdogFixture{t: t, now: time.Hour}
	s.Watchdog = Watchdog{
		Herds: filepath.Join(dir, "herds"), Keeper: filepath.Join(dir, "keeper"), DeadlineFile: filepath.Join(dir, "deadline"),
		K: 5 * time.Second, Log: slog.New(slog.DiscardHandler),
		Boottime: func() time.Duration { return s.now }, Running: func() time.Duration { return s.now - s.asleep },
		Reboot: func(why string) error { s.reboots = append(s.reboots, why); return nil },
	}
	for _, d := range []string{s.Herds, s.Keeper} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s.write(s.Herds, "cgroup.kill", "")
	s.setSlicesAlive(true)
	s.setKeeperAlive(true)
	s.renewLease(10 * time.Second)
	return s
}

func (s *watchdogFixture) write(dir, file, text string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *watchdogFixture) populate(dir string, populated bool) {
	text := "populated 0\nfrozen 0\n"
	if populated {
		text = "populated 1\nfrozen 0\n"
	}
	s.write(dir, "cgroup.events", text)
}

func (s *watchdogFixture) setSlicesAlive(alive bool) { s.populate(s.Herds, alive) }
func (s *watchdogFixture) setKeeperAlive(alive bool) { s.populate(s.Watchdog.Keeper, alive) }

func (s *watchdogFixture) renewLease(duration time.Duration) {
	s.t.Helper()
	if err := SaveDeadline(s.DeadlineFile, s.now+duration); err != nil {
		s.t.Fatal(err)
	}
}

// pollAt sets the clock and polls once. It checks whether slices were killed, the number of reboots, and the delay
// until the next poll.
func (s *watchdogFixture) pollAt(now time.Duration, killed bool, reboots int) {
	s.t.Helper()
	s.now = time.Hour + now
	s.write(s.Herds, "cgroup.kill", "")
	next, err := s.poll()
	if err != nil {
		s.t.Errorf("at %v: %v", now, err)
	}
	b, err := os.ReadFile(filepath.Join(s.Herds, "cgroup.kill"))
	if err != nil {
		s.t.Fatal(err)
	}
	if (string(b) == "1") != killed || len(s.reboots) != reboots {
		s.t.Errorf("at %v: cgroup.kill = %q, reboots = %q; want killed = %t and %d reboots", now, b, s.reboots, killed, reboots)
	}
	if next <= 0 || next > idlePollInterval {
		s.t.Errorf("at %v: delay until the next poll = %v, want between 0 and idlePollInterval", now, next)
	}
}

const ms = time.Millisecond

func TestWatchdogLease(t *testing.T) {
	s := newWatchdogFixture(t)
	s.pollAt(0, false, 0)
	s.pollAt(9999*ms, false, 0)
	s.pollAt(10000*ms, true, 0) // the keeper may be hung, so the watchdog kills too
	s.pollAt(14999*ms, true, 0)
	s.pollAt(15000*ms, false, 1)
	if !strings.Contains(s.reboots[0], "lease") {
		t.Errorf("unexpected reboot reasons %q", s.reboots)
	}
}

func TestWatchdogPollsAtDeadline(t *testing.T) {
	s := newWatchdogFixture(t)
	s.now += 9900 * ms
	if next, err := s.poll(); next != 100*ms || err != nil {
		t.Errorf("poll() 100 ms before the deadline = %v, %v; want 100ms", next, err)
	}
	s.pollAt(10*time.Second, true, 0)
	s.now += 4950 * ms
	if next, err := s.poll(); next != 50*ms || err != nil {
		t.Errorf("poll() 50 ms before the reboot = %v, %v; want 50ms", next, err)
	}
}

func TestWatchdogRenewedLease(t *testing.T) {
	s := newWatchdogFixture(t)
	s.pollAt(10001*ms, true, 0)
	s.renewLease(10 * time.Second)
	s.pollAt(16000*ms, false, 0)
}

func TestWatchdogKilledInTime(t *testing.T) {
	s := newWatchdogFixture(t)
	s.pollAt(10001*ms, true, 0)
	s.setSlicesAlive(false)
	s.pollAt(60*time.Second, false, 0)
	s.setSlicesAlive(true) // a new slice always comes with a new lease, so the old deadline must not apply
	s.renewLease(10 * time.Second)
	s.pollAt(65*time.Second, false, 0)
}

func TestWatchdogWithoutKeeper(t *testing.T) {
	s := newWatchdogFixture(t)
	s.renewLease(time.Hour)
	s.setKeeperAlive(false)
	s.pollAt(0, true, 0)
	s.pollAt(4999*ms, false, 0)
	s.pollAt(5000*ms, false, 1)
	if !strings.Contains(s.reboots[0], "keeper") {
		t.Errorf("unexpected reboot reasons %q", s.reboots)
	}
}

func TestWatchdogKeeperComesBack(t *testing.T) {
	s := newWatchdogFixture(t)
	s.renewLease(time.Hour)
	s.setKeeperAlive(false)
	s.pollAt(0, true, 0)
	s.setKeeperAlive(true)
	s.pollAt(8*time.Second, false, 0)
	s.setKeeperAlive(false)
	s.pollAt(9*time.Second, true, 0) // a second keeper failure restarts the countdown
	s.pollAt(13*time.Second, false, 0)
	s.pollAt(14*time.Second, false, 1)
}

// However long the machine was suspended, slices are killed first and given time to exit.
func TestWatchdogSuspended(t *testing.T) {
	const night = 8 * time.Hour
	for _, tt := range []struct {
		name   string
		before time.Duration // when the machine is suspended, relative to the start of the test
		orphan bool          // the keeper dies before the suspend, and the slices have a long lease
		killed bool          // the slices are killed before the suspend
		asleep time.Duration
		grace  time.Duration // from the resume to the reboot
	}{
		{"past the deadline and K", 3 * time.Second, false, false, night, 5 * time.Second},
		{"past the deadline by less than K", 9 * time.Second, false, false, 3 * time.Second, 3 * time.Second},
		{"past the deadline by nearly K", 9 * time.Second, false, false, 5500 * ms, 500 * ms},
		{"past the deadline by 1 ms less than K", 9 * time.Second, false, false, 5999 * ms, 100 * ms},
		{"right after the kill", 10 * time.Second, false, true, night, 5 * time.Second},
		{"later after the kill", 12 * time.Second, false, true, night, 3 * time.Second},
		{"without a keeper, right after the kill", 0, true, true, time.Hour, 5 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newWatchdogFixture(t)
			if tt.orphan {
				s.renewLease(night)
				s.setKeeperAlive(false)
				s.pollAt(0, true, 0)
			} else {
				s.pollAt(0, false, 0)
			}
			if tt.killed && !tt.orphan {
				s.pollAt(10*time.Second, true, 0)
			}
			s.asleep = tt.asleep
			awake := tt.before + tt.asleep
			s.pollAt(awake, !tt.orphan, 0)
			s.pollAt(awake+tt.grace-ms, !tt.orphan, 0)
			s.pollAt(awake+tt.grace, false, 1)
		})
	}
}

// If the watchdog was merely delayed while the machine kept running, it counts K from the deadline, as the leader
// does.
func TestWatchdogDelayed(t *testing.T) {
	s := newWatchdogFixture(t)
	s.pollAt(13*time.Second, true, 0)
	s.pollAt(14999*ms, true, 0)
	s.pollAt(15*time.Second, false, 1)

	s = newWatchdogFixture(t) // if the watchdog was delayed for longer than K, or restarted, it must not wait another K
	s.pollAt(18*time.Second, true, 0)
	s.pollAt(18*time.Second+99*ms, true, 0)
	s.pollAt(18*time.Second+100*ms, false, 1)
}

// Stopping a unit removes its cgroups.
func TestWatchdogWithoutCgroups(t *testing.T) {
	s := newWatchdogFixture(t)
	if err := os.RemoveAll(s.Herds); err != nil {
		t.Fatal(err)
	}
	if next, err := s.poll(); next != idlePollInterval || err != nil || len(s.reboots) != 0 {
		t.Errorf("poll() = %v, %v with reboots %v; want idlePollInterval and no reboot", next, err, s.reboots)
	}
}

// An unreadable deadline counts as expired, because it cannot be renewed.
func TestWatchdogDamagedDeadline(t *testing.T) {
	s := newWatchdogFixture(t)
	s.write(filepath.Dir(s.DeadlineFile), "deadline", "soon")
	s.pollAt(0, true, 0)
	s.pollAt(4*time.Second, true, 0)
	s.pollAt(5*time.Second, false, 1)
}

func TestWatchdogWithoutAnyDeadline(t *testing.T) {
	s := newWatchdogFixture(t)
	if err := os.Remove(s.DeadlineFile); err != nil {
		t.Fatal(err)
	}
	s.pollAt(0, true, 0)
	s.pollAt(5*time.Second, false, 1)
}

func TestWatchdogReportsErrors(t *testing.T) {
	s := newWatchdogFixture(t)
	s.write(s.Herds, "cgroup.events", "frozen 0\n")
	if next, err := s.poll(); err == nil || next != activePollInterval {
		t.Errorf("poll() = %v, %v; want activePollInterval and an error", next, err)
	}
	s.setSlicesAlive(true)
	s.Watchdog.Reboot = func(string) error { return errors.New("not permitted") }
	s.pollAt(time.Hour, true, 0)
	s.now += 5 * time.Second
	if _, err := s.poll(); err == nil {
		t.Error("a failed reboot was not reported")
	}
}

// addSlice creates the populated cgroup of a slice.
func (s *watchdogFixture) addSlice(name string, p Policy) (dir string) {
	dir = filepath.Join(s.Herds, name)
	policies := PoliciesOf(s.DeadlineFile)
	if err := errors.Join(os.Mkdir(dir, 0o755), os.MkdirAll(string(policies), 0o700), policies.Save(name, p)); err != nil {
		s.t.Fatal(err)
	}
	s.write(dir, "cgroup.kill", "")
	s.write(dir, "cgroup.freeze", "")
	s.populate(dir, true)
	return dir
}

func (s *watchdogFixture) triggered(dir, file string) bool {
	data, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil {
		s.t.Fatal(err)
	}
	return string(data) == "1"
}

// The lease ends after 10 s. The slice never dies, and a second slice must never be touched.
func TestWatchdogPolicies(t *testing.T) {
	type times struct{ frozen, killed, rebooted time.Duration }
	for name, tt := range map[string]struct {
		policy  Policy
		freezes bool
		want    times
	}{
		"stream":                           {want: times{0, 10000 * ms, 15000 * ms}},
		"job that continues":               {policy: Policy{Grace: Never}},
		"fenced job":                       {policy: Policy{Grace: 20 * time.Second}, want: times{0, 30000 * ms, 35000 * ms}},
		"batch slice":                      {policy: Policy{Grace: 20 * time.Second, Freeze: true}, freezes: true, want: times{10000 * ms, 30000 * ms, 0}},
		"batch slice that does not freeze": {policy: Policy{Grace: time.Hour, Freeze: true}, want: times{10000 * ms, 12500 * ms, 15000 * ms}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newWatchdogFixture(t)
			dir := s.addSlice("slice", tt.policy)
			bystander := s.addSlice("bystander", Policy{Grace: Never})
			var got times
			for at := time.Duration(0); at < time.Minute && got.rebooted == 0; {
				s.now = time.Hour + at
				delay, err := s.poll()
				if err != nil {
					t.Fatal(err)
				}
				if s.triggered(dir, "cgroup.freeze") {
					got.frozen = cmp.Or(got.frozen, at)
				}
				if got.frozen > 0 && tt.freezes {
					s.write(dir, "cgroup.events", "populated 1\nfrozen 1\n")
				}
				if s.triggered(dir, "cgroup.kill") {
					got.killed = cmp.Or(got.killed, at)
				}
				if len(s.reboots) > 0 {
					got.rebooted = at
				}
				at += delay
			}
			if got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
			if s.triggered(s.Herds, "cgroup.kill") || s.triggered(bystander, "cgroup.kill") || s.triggered(bystander, "cgroup.freeze") {
				t.Error("the other slice was stopped too")
			}
		})
	}
}

func TestWatchdogRebootsOnlyForExclusiveOrphans(t *testing.T) {
	s := newWatchdogFixture(t)
	s.renewLease(time.Hour)
	s.addSlice("continues", Policy{Grace: Never})
	s.setKeeperAlive(false)
	s.pollAt(0, true, 0)
	s.pollAt(time.Minute, false, 0)
	s.addSlice("fenced", Policy{Grace: time.Minute})
	s.pollAt(2*time.Minute, false, 1)
}

// A frozen slice is killed by the agent before its deadline, or by the watchdog at its deadline.
func TestFrozenSliceMayDieSlowly(t *testing.T) {
	for _, killedAt := range []time.Duration{20 * time.Second, 70 * time.Second} {
		s := newWatchdogFixture(t)
		dir := s.addSlice("batch", Policy{Grace: time.Minute, Freeze: true})
		s.write(dir, "cgroup.events", "populated 1\nfrozen 1\n")
		s.pollAt(killedAt, false, 0)
		s.populate(dir, true)
		s.pollAt(killedAt+time.Second, false, 0)
		s.pollAt(killedAt+10*time.Second, false, 0)

		s.renewLease(10 * time.Second) // The slice may have been thawed, so it must freeze again.
		s.pollAt(killedAt+20*time.Second, false, 0)
		s.pollAt(killedAt+25*time.Second, false, 1)
	}
}
