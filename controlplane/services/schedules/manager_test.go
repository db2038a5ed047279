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
)

// world is a control plane whose clock the test moves, with a Barn and runs that end when the test says.
type world struct {
	t     *testing.T
	b     *barn.Barn
	m     *Manager
	now   time.Time
	sched plan.Schedule // of the pipeline that add adds
	runs  []*apiv1.Run  // in the order of their submission
	ids   map[string]*apiv1.Run

	refuse    error  // what Submit answers
	may       error  // what May answers
	submitted func() // called after a submission
}

const bundle = "sha256:aa00000000000000000000000000000000000000000000000000000000000000"

func newWorld(t *testing.T) *world {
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
	if err := b.Raise(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	blob := fmt.Sprintf(`{"digest":%q,"size":1,"herd":"shop"}`, bundle)
	if _, err := b.Propose(t.Context(), barn.Command{Kind: artifacts.CmdRegister, Version: 1, Payload: []byte(blob), Principal: "key:1", Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, b: b, ids: map[string]*apiv1.Run{}, submitted: func() {}}
	w.sched = plan.Schedule{Times: "0 6 * * *", Zone: "Europe/Paris", Missed: plan.MissedRun, Overlap: plan.OverlapWait}
	w.at("2027-01-07 12:00")
	w.anew()
	return w
}

// anew has another leader take over.
func (w *world) anew() {
	w.m = New(Config{Barn: w.b, Runs: w, Clock: w, Log: slog.New(slog.DiscardHandler), May: func(barn.View, Owner, string) error { return w.may }})
}

func (w *world) at(local string) {
	w.t.Helper()
	paris, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		w.t.Fatal(err)
	}
	if w.now, err = time.ParseInLocation("2006-01-02 15:04", local, paris); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) Now() time.Time                       { return w.now }
func (w *world) After(time.Duration) <-chan time.Time { return nil }

func (w *world) Plan(context.Context, string) (*plan.Plan, error) {
	return &plan.Plan{Name: "sales", Schedule: &w.sched, Params: []plan.Param{{Name: plan.Scheduled, Type: "time", Required: true}}}, nil
}

func (w *world) Submit(_ context.Context, principal string, req *apiv1.SubmitRunRequest) (*apiv1.Run, error) {
	if w.refuse != nil || req.DryRun {
		return nil, w.refuse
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

func (w *world) Get(_ barn.View, id string) (*apiv1.Run, error) {
	for _, r := range w.runs {
		if r.Id == id {
			return r, nil
		}
	}
	return nil, errs.E(errs.NotFound, "test", "no run %s", id)
}

func (w *world) Watch(ctx context.Context, _ string, _ func(*apiv1.Run) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// end ends a run.
func (w *world) end(id string) {
	r, err := w.Get(barn.View{}, id)
	if err != nil {
		w.t.Fatal(err)
	}
	r.State, r.Ended = "succeeded", timestamppb.New(w.now)
}

func (w *world) add(as string) *apiv1.Schedule {
	w.t.Helper()
	s, err := w.m.Put(w.t.Context(), Owner{Principal: as}, &apiv1.PutScheduleRequest{Herd: "shop", BundleDigest: bundle})
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

func (w *world) get() *apiv1.Schedule {
	w.t.Helper()
	s, err := w.m.Get(w.t.Context(), &apiv1.GetScheduleRequest{Herd: "shop", Name: "sales"})
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// runsAt has the leader look at a time, and checks for which times there are runs then, in UTC.
func (w *world) runsAt(local string, want ...string) {
	w.t.Helper()
	w.at(local)
	if _, _, err := w.m.pass(w.t.Context()); err != nil {
		w.t.Fatalf("%s: %v", local, err)
	}
	var got []string
	for _, r := range w.runs {
		got = append(got, strings.TrimSuffix(r.Params[plan.Scheduled], ":00Z"))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("at %s there are runs for %q, want %q (%s)", local, got, want, w.get())
	}
}

func TestEachTimeOnce(t *testing.T) {
	w := newWorld(t)
	if s := w.add("key:1"); s.State != "active" || !s.Next.AsTime().Equal(time.Date(2027, 1, 8, 5, 0, 0, 0, time.UTC)) {
		t.Fatalf("%s", s)
	}
	w.runsAt("2027-01-08 05:59")
	w.runsAt("2027-01-08 06:00", "2027-01-08T05:00")
	w.runsAt("2027-01-08 06:00", "2027-01-08T05:00")
	w.anew()
	w.runsAt("2027-01-08 06:01", "2027-01-08T05:00")
	w.end("1")

	// A leader that ends between a submission and its record leaves both to the next.
	ctx, cancel := context.WithCancel(t.Context())
	w.submitted = cancel
	w.at("2027-01-09 06:00")
	if _, _, err := w.m.pass(ctx); err == nil {
		t.Fatal("the pass ended well without a record of its run")
	}
	w.submitted = func() {}
	w.anew()
	w.runsAt("2027-01-09 06:01", "2027-01-08T05:00", "2027-01-09T05:00")
	if s := w.get(); s.LastRun != "2" || s.LastState != "running" || s.Owner != "key:1" {
		t.Errorf("%s", s)
	}

	// So does one that ends before another person replaces the schedule.
	w.end("2")
	ctx, cancel = context.WithCancel(t.Context())
	w.submitted = cancel
	w.at("2027-01-10 06:00")
	if _, _, err := w.m.pass(ctx); err == nil {
		t.Fatal("the pass ended well without a record of its run")
	}
	w.submitted = func() {}
	w.anew()
	w.add("operator:ann")
	w.runsAt("2027-01-10 06:01", "2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00")
	w.end("3")
	w.runsAt("2027-01-11 06:00", "2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00", "2027-01-11T05:00")
	if r := w.runs[3]; r.Owner != "operator:ann" {
		t.Errorf("%s", r)
	}
}

func TestMissedTimes(t *testing.T) {
	w := newWorld(t)
	w.add("key:1")
	w.runsAt("2027-01-11 09:00", "2027-01-11T05:00") // the last of four
	w.end("1")
	w.runsAt("2027-01-12 06:00", "2027-01-11T05:00", "2027-01-12T05:00")
	w.end("2")

	w.sched.Missed = plan.MissedSkip
	w.add("key:1")
	w.runsAt("2027-01-13 09:00", "2027-01-11T05:00", "2027-01-12T05:00")
	if s := w.get(); !strings.Contains(s.Reason, "no control node could start the run of 2027-01-13T06:00:00+01:00") {
		t.Errorf("%s", s)
	}
	w.runsAt("2027-01-14 06:01", "2027-01-11T05:00", "2027-01-12T05:00", "2027-01-14T05:00")
	if s := w.get(); s.Reason != "" {
		t.Errorf("%s", s)
	}
}

func TestOverlap(t *testing.T) {
	for _, c := range []struct {
		overlap     string
		third, then []string // while the first run goes on, and after its end
	}{
		{plan.OverlapWait, []string{"2027-01-08T05:00"}, []string{"2027-01-08T05:00", "2027-01-10T05:00"}},
		{plan.OverlapSkip, []string{"2027-01-08T05:00"}, []string{"2027-01-08T05:00"}},
		{plan.OverlapAllow, []string{"2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00"}, []string{"2027-01-08T05:00", "2027-01-09T05:00", "2027-01-10T05:00"}},
	} {
		t.Run(c.overlap, func(t *testing.T) {
			w := newWorld(t)
			w.sched.Overlap, w.sched.Missed = c.overlap, plan.MissedSkip // which a time that waits is not
			w.add("key:1")
			w.runsAt("2027-01-08 06:00", "2027-01-08T05:00")
			w.runsAt("2027-01-09 06:00", c.third[:min(2, len(c.third))]...)
			w.runsAt("2027-01-10 06:00", c.third...)
			s := w.get()
			if c.overlap == plan.OverlapWait && s.Waiting.AsTime().Day() != 10 || c.overlap != plan.OverlapWait && s.Waiting != nil ||
				c.overlap == plan.OverlapSkip && s.Reason != "run 1 was not over at 2027-01-10T06:00:00+01:00" {
				t.Errorf("%s", s)
			}
			w.anew()
			w.end("1")
			w.runsAt("2027-01-10 12:00", c.then...)
			w.runsAt("2027-01-10 12:01", c.then...)
		})
	}
}

func TestPausedIsNotMissed(t *testing.T) {
	w := newWorld(t)
	w.add("key:1")
	if s, err := w.m.Pause(t.Context(), "key:2", &apiv1.PauseScheduleRequest{Herd: "shop", Name: "sales"}); err != nil || s.State != "paused" || s.Next != nil {
		t.Fatalf("%s, %v", s, err)
	}
	w.runsAt("2027-01-09 09:00")
	if s, err := w.m.Resume(t.Context(), "key:2", &apiv1.ResumeScheduleRequest{Herd: "shop", Name: "sales"}); err != nil || s.State != "active" {
		t.Fatalf("%s, %v", s, err)
	}
	w.runsAt("2027-01-09 09:01")
	w.runsAt("2027-01-10 06:00", "2027-01-10T05:00")
	if r := w.runs[0]; r.Owner != "key:1" {
		t.Errorf("the run is of %s", r.Owner)
	}
}

func TestOwnerWhoMayNot(t *testing.T) {
	w := newWorld(t)
	w.add("key:1")
	w.may = errs.E(errs.Unauthenticated, "authenticate", "API key 1 was revoked")
	w.runsAt("2027-01-08 06:00")
	if s := w.get(); s.State != "stopped" || !strings.Contains(s.Reason, "API key 1 was revoked") {
		t.Errorf("%s", s)
	}
	resume := &apiv1.ResumeScheduleRequest{Herd: "shop", Name: "sales"}
	if _, err := w.m.Resume(t.Context(), "key:2", resume); !errors.Is(err, errs.Denied) || !strings.Contains(errs.HintOf(err), "schedule add") {
		t.Errorf("%v", err)
	}
	w.may = nil
	w.runsAt("2027-01-09 07:00")
	w.add("key:2")
	w.runsAt("2027-01-10 06:00", "2027-01-10T05:00")
}

func TestRefusedSubmission(t *testing.T) {
	w := newWorld(t)
	w.add("key:1")
	w.refuse = errs.E(errs.NotFound, "submit run", "herd shop has no secret %q", "db")
	w.runsAt("2027-01-08 06:00")
	if s := w.get(); s.State != "active" || !strings.Contains(s.Reason, "2027-01-08T06:00:00+01:00 was refused: ") || !strings.Contains(s.Reason, `no secret "db"`) {
		t.Errorf("%s", s)
	}
	w.refuse = errs.E(errs.Unavailable, "submit run", "no majority")
	w.at("2027-01-09 06:00")
	if sleep, _, err := w.m.pass(t.Context()); !errors.Is(err, errs.Unavailable) || sleep > retryAfter {
		t.Errorf("it sleeps %s after %v", sleep, err)
	}
	w.refuse = nil
	w.runsAt("2027-01-09 06:01", "2027-01-09T05:00")
	if s := w.get(); s.Reason != "" {
		t.Errorf("%s", s)
	}
}

// TestClockAhead: a clock that was set wrong for a moment does not silence a schedule until then.
func TestClockAhead(t *testing.T) {
	w := newWorld(t)
	w.add("key:1")
	w.runsAt("2028-01-08 07:00", "2028-01-08T05:00")
	w.end("1")
	w.runsAt("2027-01-07 13:00", "2028-01-08T05:00")
	w.runsAt("2027-01-08 06:00", "2028-01-08T05:00", "2027-01-08T05:00")
}

// TestKeepsItsBundle: the artifacts of a schedule and its herd are kept as long as it is there.
func TestKeepsItsBundle(t *testing.T) {
	w := newWorld(t)
	w.add("key:1")
	w.add("key:1")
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
	for range 2 { // the same request has the same answer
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

func TestRefusedSchedules(t *testing.T) {
	w := newWorld(t)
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
	w.refuse = errs.E(errs.Denied, "submit run", "herd shop may not connect to db:5432")
	if _, err := w.m.Put(t.Context(), Owner{Principal: "key:1"}, &apiv1.PutScheduleRequest{Herd: "shop", BundleDigest: bundle}); !errors.Is(err, errs.Denied) {
		t.Errorf("what its runs would be refused for: %v", err)
	}
	if l, err := w.m.List(t.Context(), ""); err != nil || len(l.Schedules) > 0 {
		t.Errorf("%s, %v", l, err)
	}
}

// TestEvents: people are told what somebody did to a schedule, and not each of its times.
func TestEvents(t *testing.T) {
	w := newWorld(t)
	watch, err := w.b.WatchKept(t.Context(), prefix)
	if err != nil {
		t.Fatal(err)
	}
	w.add("key:1")
	w.runsAt("2027-01-08 06:00", "2027-01-08T05:00")
	w.end("1")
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
		t.Errorf("%d events say %q", len(all), got)
	}
}

// TestStored holds the names of stored fields: a later release reads them.
func TestStored(t *testing.T) {
	w := newWorld(t)
	w.add("key:1")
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
			t.Errorf("%s is missing in %s", name, val.Data)
		}
	}
}
