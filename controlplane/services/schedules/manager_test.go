package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/types/known/timestamppb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testenv"
)

// testEnv is a Manager with a single-node Barn, a fake clock and fake runs. A run stays active until the test calls
// finishRun.
type testEnv struct {
	t           *testing.T
	b           *barn.Barn
	m           *Manager
	now         time.Time
	sched       plan.Schedule // schedule of the test pipeline
	partitioned *plan.Partitioning
	reads       plan.PartitionInputs
	runs        []*apiv1.Run // in submission order
	ids         map[string]*apiv1.Run

	submitErr error  // the error that Submit returns
	getErr    error  // the error that Get returns
	authErr   error  // the error that Config.Authorize returns
	submitted func() // called after a submission
}

const bundle = "sha256:aa00000000000000000000000000000000000000000000000000000000000000"

func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	reg := &barn.Registry{}
	artifacts.Register(reg)
	Register(reg, Hooks{HerdExists: func(_ *barn.Tx, herd string) bool { return herd == "shop" }})
	reg.Handle("test.in_use", 1, func(tx *barn.Tx, _ barn.Meta, _ []byte) ([]byte, error) {
		return []byte(strings.Join(HerdInUse(tx, "shop"), "; ")), nil
	})
	addr, trans := raft.NewInmemTransport("")
	b, err := barn.Open(t.Context(), barn.Config{
		ID: "n1", Dir: t.TempDir(), Registry: reg, Transport: barn.Transport{Custom: trans},
		Logger: slog.New(slog.DiscardHandler), SegmentSize: 1 << 20, DiskReserve: 1, TimeScale: 1,
		Fatal: func(err error) { t.Errorf("barn: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	if err := b.Bootstrap([]barn.Member{{ID: "n1", Addr: string(addr), Voter: true}}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.WaitLeadership(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := b.RaiseStateVersion(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	blob := fmt.Sprintf(`{"digest":%q,"size":1,"herd":"shop"}`, bundle)
	if _, err := b.Propose(t.Context(), barn.Command{Kind: artifacts.CmdRegister, Version: 1, Payload: []byte(blob), Principal: "key:1", Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	w := &testEnv{t: t, b: b, ids: map[string]*apiv1.Run{}, submitted: func() {}}
	w.sched = plan.Schedule{Times: "0 6 * * *", Zone: "Europe/Paris", Missed: plan.MissedRun, Overlap: plan.OverlapWait}
	w.setTime("2027-01-07 12:00")
	w.newLeader()
	return w
}

// newLeader simulates a leader change by replacing the Manager.
func (w *testEnv) newLeader() {
	w.m = New(Config{Barn: w.b, Runs: w, Clock: w, Log: slog.New(slog.DiscardHandler), Authorize: func(barn.View, Owner, string) error { return w.authErr }})
}

func (w *testEnv) setTime(local string) {
	w.t.Helper()
	paris, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		w.t.Fatal(err)
	}
	if w.now, err = time.ParseInLocation("2006-01-02 15:04", local, paris); err != nil {
		w.t.Fatal(err)
	}
}

func (w *testEnv) Now() time.Time                       { return w.now }
func (w *testEnv) After(time.Duration) <-chan time.Time { return nil }

func (w *testEnv) Plan(context.Context, string) (*plan.Plan, error) {
	return &plan.Plan{Name: "sales", Schedule: &w.sched, Partitioned: w.partitioned, PartitionInputs: w.reads, Params: []plan.Param{{Name: plan.Scheduled, Type: "time", Required: true}}}, nil
}

func (w *testEnv) CheckScheduled(context.Context, string, *apiv1.SubmitRunRequest, ...string) (*apiv1.Run, error) {
	return nil, w.submitErr
}

func (w *testEnv) Submit(_ context.Context, principal string, req *apiv1.SubmitRunRequest) (*apiv1.Run, error) {
	if w.submitErr != nil {
		return nil, w.submitErr
	}
	id := principal + " " + req.RequestId
	r := w.ids[id]
	if r == nil {
		r = &apiv1.Run{Id: fmt.Sprint(len(w.runs) + 1), Owner: principal, Params: req.Params, State: "running"}
		w.ids[id], w.runs = r, append(w.runs, r)
	}
	w.submitted()
	return r, nil
}

func (w *testEnv) Get(_ barn.View, id string) (*apiv1.Run, error) {
	if w.getErr != nil {
		return nil, w.getErr
	}
	for _, r := range w.runs {
		if r.Id == id {
			return r, nil
		}
	}
	return nil, errs.E(errs.NotFound, "test", "no run %s", id)
}

func (w *testEnv) Watch(ctx context.Context, _ string, _ func(*apiv1.Run) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// finishRun marks a run as succeeded.
func (w *testEnv) finishRun(id string) {
	r, err := w.Get(barn.View{}, id)
	if err != nil {
		w.t.Fatal(err)
	}
	r.State, r.Ended = "succeeded", timestamppb.New(w.now)
}

func (w *testEnv) addSchedule(as string) *apiv1.Schedule {
	w.t.Helper()
	s, err := w.m.Put(w.t.Context(), Owner{Principal: as}, &apiv1.PutScheduleRequest{Herd: "shop", BundleDigest: bundle})
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

func (w *testEnv) getSchedule() *apiv1.Schedule {
	w.t.Helper()
	s, err := w.m.Get(w.t.Context(), &apiv1.GetScheduleRequest{Herd: "shop", Name: "sales"})
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// expectRunsAt processes the schedules at the given local time. It then checks that want lists the due time, in UTC,
// of every run that has been submitted so far.
func (w *testEnv) expectRunsAt(local string, want ...string) {
	w.t.Helper()
	w.setTime(local)
	if _, _, err := w.m.processAll(w.t.Context()); err != nil {
		w.t.Fatalf("%s: %v", local, err)
	}
	var got []string
	for _, r := range w.runs {
		got = append(got, strings.TrimSuffix(r.Params[plan.Scheduled], ":00Z"))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("at %s: runs for %q, want %q (%s)", local, got, want, w.getSchedule())
	}
}

func TestEachDueTimeRunsOnce(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	if s := w.addSchedule("key:1"); s.State != "active" || !s.Next.AsTime().Equal(time.Date(2027, 1, 8, 5, 0, 0, 0, time.UTC)) {
		t.Fatalf("%s", s)
	}
	w.expectRunsAt("2027-01-08 05:59")
	w.expectRunsAt("2027-01-08 06:00", "2027-01-08T05:00")
	w.expectRunsAt("2027-01-08 06:00", "2027-01-08T05:00")
	w.newLeader()
	w.expectRunsAt("2027-01-08 06:01", "2027-01-08T05:00")
	w.finishRun("1")

	// If a leader fails after submitting a run but before recording it, the next leader repeats both steps without
	// creating a second run.
	ctx, cancel := context.WithCancel(t.Context())
	w.submitted = cancel
	w.setTime("2027-01-09 06:00")
	if _, _, err := w.m.processAll(ctx); err == nil {
		t.Fatal("processAll succeeded although the run was not recorded")
	}
	w.submitted = func() {}
	w.newLeader()
	w.expectRunsAt("2027-01-09 06:01", "2027-01-08T05:00", "2027-01-09T05:00")
	if s := w.getSchedule(); s.LastRun != "2" || s.LastState != "running" || s.Owner != "key:1" {
		t.Errorf("%s", s)
	}

	// No second run is created either if another user replaces the schedule after the leader fails.
	w.finishRun("2")
	ctx, cancel = context.WithCancel(t.Context())
	w.submitted = cancel
	w.setTime("2027-01-10 06:00")
	if _, _, err := w.m.processAll(ctx); err == nil {
		t.Fatal("processAll succeeded although the run was not recorded")
	}
	w.submitted = func() {}
	w.newLeader()
	w.addSchedule("operator:ann")
	w.expectRunsAt("2027-01-10 06:01", "2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00")
	w.finishRun("3")
	w.expectRunsAt("2027-01-11 06:00", "2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00", "2027-01-11T05:00")
	if r := w.runs[3]; r.Owner != "operator:ann" {
		t.Errorf("%s", r)
	}
}

func TestMissedTimes(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.addSchedule("key:1")
	w.expectRunsAt("2027-01-11 09:00", "2027-01-11T05:00") // four due times were missed, and only the last one gets a run
	w.finishRun("1")
	w.expectRunsAt("2027-01-12 06:00", "2027-01-11T05:00", "2027-01-12T05:00")
	w.finishRun("2")

	w.sched.Missed = plan.MissedSkip
	w.addSchedule("key:1")
	w.expectRunsAt("2027-01-13 09:00", "2027-01-11T05:00", "2027-01-12T05:00")
	if s := w.getSchedule(); !strings.Contains(s.Reason, "no control node could start the run of 2027-01-13T06:00:00+01:00") {
		t.Errorf("%s", s)
	}
	w.expectRunsAt("2027-01-14 06:01", "2027-01-11T05:00", "2027-01-12T05:00", "2027-01-14T05:00")
	if s := w.getSchedule(); s.Reason != "" {
		t.Errorf("%s", s)
	}
}

func TestOverlap(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	for _, c := range []struct {
		overlap     string
		third, then []string // expected runs while the first run is active, and after it finishes
	}{
		{plan.OverlapWait, []string{"2027-01-08T05:00"}, []string{"2027-01-08T05:00", "2027-01-10T05:00"}},
		{plan.OverlapSkip, []string{"2027-01-08T05:00"}, []string{"2027-01-08T05:00"}},
		{plan.OverlapAllow, []string{"2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00"}, []string{"2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00"}},
	} {
		t.Run(c.overlap, func(t *testing.T) {
			w := newTestEnv(t)
			w.sched.Overlap, w.sched.Missed = c.overlap, plan.MissedSkip // a run that waited for the previous run must not count as missed
			w.addSchedule("key:1")
			w.expectRunsAt("2027-01-08 06:00", "2027-01-08T05:00")
			w.expectRunsAt("2027-01-09 06:00", c.third[:min(2, len(c.third))]...)
			w.expectRunsAt("2027-01-10 06:00", c.third...)
			s := w.getSchedule()
			if c.overlap == plan.OverlapWait && s.Waiting.AsTime().Day() != 10 || c.overlap != plan.OverlapWait && s.Waiting != nil ||
				c.overlap == plan.OverlapSkip && s.Reason != "run 1 was still active at 2027-01-10T06:00:00+01:00" {
				t.Errorf("%s", s)
			}
			w.newLeader()
			w.finishRun("1")
			w.expectRunsAt("2027-01-10 12:00", c.then...)
			w.expectRunsAt("2027-01-10 12:01", c.then...)
		})
	}
}

func TestPausedIsNotMissed(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.addSchedule("key:1")
	if s, err := w.m.Pause(t.Context(), "key:2", &apiv1.PauseScheduleRequest{Herd: "shop", Name: "sales"}); err != nil || s.State != "paused" || s.Next != nil {
		t.Fatalf("%s, %v", s, err)
	}
	w.expectRunsAt("2027-01-09 09:00")
	if s, err := w.m.Resume(t.Context(), "key:2", &apiv1.ResumeScheduleRequest{Herd: "shop", Name: "sales"}); err != nil || s.State != "active" {
		t.Fatalf("%s, %v", s, err)
	}
	w.expectRunsAt("2027-01-09 09:01")
	w.expectRunsAt("2027-01-10 06:00", "2027-01-10T05:00")
	if r := w.runs[0]; r.Owner != "key:1" {
		t.Errorf("run owner = %s, want key:1", r.Owner)
	}
}

func TestUnauthorizedOwner(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.addSchedule("key:1")
	w.authErr = errs.E(errs.Unauthenticated, "authenticate", "API key 1 was revoked")
	w.expectRunsAt("2027-01-08 06:00")
	if s := w.getSchedule(); s.State != "stopped" || !strings.Contains(s.Reason, "API key 1 was revoked") {
		t.Errorf("%s", s)
	}
	resume := &apiv1.ResumeScheduleRequest{Herd: "shop", Name: "sales"}
	if _, err := w.m.Resume(t.Context(), "key:2", resume); !errors.Is(err, errs.Denied) || !strings.Contains(errs.HintOf(err), "schedule add") {
		t.Errorf("%v", err)
	}
	w.authErr = nil
	w.expectRunsAt("2027-01-09 07:00")
	w.addSchedule("key:2")
	w.expectRunsAt("2027-01-10 06:00", "2027-01-10T05:00")
}

func TestRejectedSubmission(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.addSchedule("key:1")
	w.submitErr = errs.E(errs.NotFound, "submit run", "herd shop has no secret %q", "db")
	w.expectRunsAt("2027-01-08 06:00")
	if s := w.getSchedule(); s.State != "active" || !strings.Contains(s.Reason, "2027-01-08T06:00:00+01:00 was rejected: ") || !strings.Contains(s.Reason, `no secret "db"`) {
		t.Errorf("%s", s)
	}
	w.submitErr = errs.E(errs.Unavailable, "submit run", "no majority")
	w.setTime("2027-01-09 06:00")
	if sleep, _, err := w.m.processAll(t.Context()); !errors.Is(err, errs.Unavailable) || sleep > retryAfter {
		t.Errorf("processAll = %s, %v; want a delay of at most retryAfter, and Unavailable", sleep, err)
	}
	w.submitErr = nil
	w.expectRunsAt("2027-01-09 06:01", "2027-01-09T05:00")
	if s := w.getSchedule(); s.Reason != "" {
		t.Errorf("%s", s)
	}
}

// TestClockAhead checks that a schedule keeps running after the clock was briefly set far ahead. It must not stay
// idle until the real time has caught up.
func TestClockAhead(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.addSchedule("key:1")
	w.expectRunsAt("2028-01-08 07:00", "2028-01-08T05:00")
	w.finishRun("1")
	w.expectRunsAt("2027-01-07 13:00", "2028-01-08T05:00")
	w.expectRunsAt("2027-01-08 06:00", "2028-01-08T05:00", "2027-01-08T05:00")
}

// TestKeepsItsBundle checks that a schedule's artifacts and herd cannot be deleted while the schedule exists.
func TestKeepsItsBundle(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.addSchedule("key:1")
	w.addSchedule("key:1")
	refs := func() []string {
		v, err := w.b.View(t.Context(), barn.Linearizable)
		if err != nil {
			t.Fatal(err)
		}
		return artifacts.Referrers(v, bundle)
	}
	if got := refs(); !slices.Equal(got, []string{"schedule shop/sales"}) {
		t.Errorf("%q", got)
	}
	inUse := func() string {
		res, err := w.b.Propose(t.Context(), barn.Command{Kind: "test.in_use", Version: 1, Principal: "test", Time: w.now})
		if err != nil {
			t.Fatal(err)
		}
		return string(res.Data)
	}
	if why := inUse(); why != "it has the schedule sales" {
		t.Errorf("%q", why)
	}
	for range 2 { // a retried request gets the same response
		if err := w.m.Delete(t.Context(), "key:1", &apiv1.DeleteScheduleRequest{RequestId: "remove it", Herd: "shop", Name: "sales"}); err != nil {
			t.Fatal(err)
		}
	}
	if got, why := refs(), inUse(); len(got) > 0 || why != "" {
		t.Errorf("%q, %q", got, why)
	}
	if err := w.m.Delete(t.Context(), "key:1", &apiv1.DeleteScheduleRequest{Herd: "shop", Name: "sales"}); !errors.Is(err, errs.NotFound) {
		t.Errorf("%v", err)
	}
}

func TestRejectedSchedules(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	for _, c := range []struct {
		name string
		req  *apiv1.PutScheduleRequest
		kind errs.Kind
	}{
		{"no such herd", &apiv1.PutScheduleRequest{Herd: "other", BundleDigest: bundle}, errs.NotFound},
		{"a bundle that is not stored", &apiv1.PutScheduleRequest{Herd: "shop", BundleDigest: strings.Replace(bundle, "aa", "bb", 1)}, errs.NotFound},
		{"the time of the run", &apiv1.PutScheduleRequest{Herd: "shop", BundleDigest: bundle, Params: map[string]string{plan.Scheduled: "2027-01-01"}}, errs.Invalid},
	} {
		if _, err := w.m.Put(t.Context(), Owner{Principal: "key:1"}, c.req); !errors.Is(err, c.kind) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	w.submitErr = errs.E(errs.Denied, "submit run", "herd shop may not connect to db:5432")
	if _, err := w.m.Put(t.Context(), Owner{Principal: "key:1"}, &apiv1.PutScheduleRequest{Herd: "shop", BundleDigest: bundle}); !errors.Is(err, errs.Denied) {
		t.Errorf("schedule whose runs would be denied: got %v, want Denied", err)
	}
	if l, err := w.m.List(t.Context(), ""); err != nil || len(l.Schedules) > 0 {
		t.Errorf("%s, %v", l, err)
	}
}

// TestEvents checks that a user's changes to a schedule produce events, and that recording a scheduled run does not.
func TestEvents(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	watch, err := w.b.WatchFromOldest(t.Context(), prefix)
	if err != nil {
		t.Fatal(err)
	}
	w.addSchedule("key:1")
	w.expectRunsAt("2027-01-08 06:00", "2027-01-08T05:00")
	w.finishRun("1")
	if _, err := w.m.Pause(t.Context(), "key:1", &apiv1.PauseScheduleRequest{Herd: "shop", Name: "sales"}); err != nil {
		t.Fatal(err)
	}
	if err := w.m.Delete(t.Context(), "key:1", &apiv1.DeleteScheduleRequest{Herd: "shop", Name: "sales"}); err != nil {
		t.Fatal(err)
	}
	all, _, err := watch.Poll()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range all {
		x, err := Event(e)
		if err != nil {
			t.Fatal(err)
		}
		if x != nil {
			got = append(got, x.Herd+"/"+x.Name+" "+x.State)
		}
	}
	if len(all) != 4 || !slices.Equal(got, []string{"shop/sales active", "shop/sales paused", "shop/sales deleted"}) {
		t.Errorf("%d changes produced the events %q", len(all), got)
	}
}

// TestStored pins the names of the stored fields, which later releases must be able to read.
func TestStored(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.addSchedule("key:1")
	v, err := w.b.View(t.Context(), barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	val, ok := v.Get("/schedule/shop/sales")
	var got map[string]any
	if err := json.Unmarshal(val.Data, &got); err != nil || !ok {
		t.Fatal(err)
	}
	for _, name := range []string{"herd", "name", "bundle", "times", "zone", "missed", "overlap", "takes_time", "owner", "added", "done"} {
		if got[name] == nil {
			t.Errorf("field %s is missing from %s", name, val.Data)
		}
	}
}
