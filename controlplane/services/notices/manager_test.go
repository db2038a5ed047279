package notices

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/types/known/durationpb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
	"github.com/runink/runink/tools/wait"
)

// testEnv is a Manager with a single-node Barn and a fake clock on which every delay lasts one millisecond.
type testEnv struct {
	t     *testing.T
	b     *barn.Barn
	m     *Manager
	rules egress.Rules

	mu     sync.Mutex
	now    time.Time
	delays []time.Duration
	live   []Run
}

func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	w := &testEnv{t: t, now: time.Date(2027, 1, 7, 12, 0, 0, 0, time.UTC)}
	reg := &barn.Registry{}
	Register(reg, Hooks{
		HerdExists: func(_ *barn.Tx, herd string) bool { return herd == "shop" || herd == "lab" },
		Egress:     func(*barn.Tx, string) (egress.Rules, error) { return w.rules, nil },
		HasSecret:  func(_ *barn.Tx, _, path string) (bool, error) { return path == "hook", nil },
	})
	reg.Handle("test.owe", 1, barn.JSONAction(func(tx *barn.Tx, n Notice) error { return Enqueue(tx, n) }))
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
	w.b = b
	w.m = w.manager()
	return w
}

func (w *testEnv) manager() *Manager {
	return New(Config{
		Barn: w.b, Clock: w, Log: slog.New(slog.DiscardHandler),
		Dialer: func(_ barn.View, herd, address string) (*egress.Dialer, error) {
			if herd == "" {
				return &egress.Dialer{Hosts: []string{address}, Rules: egress.Rules{egress.Rule(address)}}, nil
			}
			return &egress.Dialer{Herd: herd, Hosts: []string{address}, Rules: w.rules}, nil
		},
		Secret: func(context.Context, string, string, string) ([]byte, error) { return []byte("key"), nil },
		Roots: func(text string) (*x509.CertPool, error) {
			pool := x509.NewCertPool()
			pool.AppendCertsFromPEM([]byte(text))
			return pool, nil
		},
		Live: func(barn.View, map[string]bool) ([]Run, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			return slices.Clone(w.live), nil
		},
		Link: func(_ barn.View, run string) string { return "https://n1/ui/runs/" + run },
	})
}

func (w *testEnv) Now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

func (w *testEnv) After(d time.Duration) <-chan time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d != checkInterval {
		w.delays = append(w.delays, d)
	}
	return time.After(time.Millisecond)
}

func (w *testEnv) advance(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now = w.now.Add(d)
}

// lead runs the manager's Lead loop until the returned function is called.
func (w *testEnv) lead() (end func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	done := make(chan error)
	go func() { done <- w.m.Lead(ctx) }()
	var once sync.Once
	end = func() {
		once.Do(func() {
			cancel()
			if err := <-done; err != nil {
				w.t.Errorf("Lead: %v", err)
			}
		})
	}
	w.t.Cleanup(end)
	return end
}

func (w *testEnv) setReceiver(herd string, r *receiverServer) *apiv1.Notices {
	w.t.Helper()
	w.rules = append(w.rules, egress.Rule(r.Listener.Addr().String()))
	n, err := w.m.Put(w.t.Context(), "key:1", &apiv1.PutNoticesRequest{Herd: herd, On: []string{Failed}, Webhook: r.URL + "/hook", Secret: "hook", Ca: r.ca()})
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

func (w *testEnv) enqueue(herd, run string) {
	w.t.Helper()
	n := Notice{ID: run + "-failed", Kind: Failed, Herd: herd, Run: run, Pipeline: "sales", State: "failed", Reason: "slice a: exit", NextStep: "mend it", Time: w.Now()}
	if err := w.m.propose(w.t.Context(), "test", "test.owe", "", n); err != nil {
		w.t.Fatal(err)
	}
}

// waitFor waits until a herd's notification status satisfies cond.
func (w *testEnv) waitFor(herd string, cond func(*apiv1.Notices) bool) *apiv1.Notices {
	w.t.Helper()
	var last *apiv1.Notices
	w.eventually("the status of "+herd, func() error {
		resp, err := w.m.List(w.t.Context(), herd)
		if err != nil {
			w.t.Fatal(err)
		}
		if last = resp.Notices[0]; !cond(last) {
			return fmt.Errorf("the status is %s", last)
		}
		return nil
	})
	return last
}

// waitRequests waits until ids returns at least n notifications.
func (w *testEnv) waitRequests(n int, ids func() []string) {
	w.t.Helper()
	w.eventually(fmt.Sprint(n, " requests"), func() error {
		if got := len(ids()); got < n {
			return fmt.Errorf("the receiver has %d", got)
		}
		return nil
	})
}

func (w *testEnv) eventually(what string, check func() error) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second)
	defer cancel()
	wait.For(ctx, w.t, what, check)
}

func queueEmpty(n *apiv1.Notices) bool { return n.Waiting == 0 }

// receiverServer is a real HTTP server whose responses the test controls.
type receiverServer struct {
	*httptest.Server
	t *testing.T

	mu      sync.Mutex
	handler http.HandlerFunc // nil responds with 204
	got     []string         // notification IDs, in order of arrival
}

func newReceiver(t *testing.T, answer http.HandlerFunc) *receiverServer {
	r := &receiverServer{t: t, handler: answer}
	r.Server = httptest.NewTLSServer(r)
	r.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	t.Cleanup(r.Close)
	return r
}

func (r *receiverServer) ca() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.Certificate().Raw}))
}

func (r *receiverServer) setHandler(answer http.HandlerFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.handler = answer
}

func (r *receiverServer) ids() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got)
}

func (r *receiverServer) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	text, err := io.ReadAll(req.Body)
	var n webhookBody
	if err = errors.Join(err, json.Unmarshal(text, &n)); err != nil || req.Method != http.MethodPost || req.URL.Path != "/hook" {
		r.t.Errorf("unexpected request %s %s with body %s: %v", req.Method, req.URL, text, err)
	}
	mac := hmac.New(sha256.New, []byte("key"))
	mac.Write(text)
	if got, want := req.Header.Get("Runink-Signature"), "sha256="+hex.EncodeToString(mac.Sum(nil)); got != want {
		r.t.Errorf("signature = %s, want %s", got, want)
	}
	r.mu.Lock()
	r.got = append(r.got, n.ID)
	answer := r.handler
	r.mu.Unlock()
	if answer == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	answer(w, req)
}

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
}

// After a failing receiver recovers, it gets each notification once, even if a new leader sends them.
func TestReceiverRecovers(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	r := newReceiver(t, status(http.StatusInternalServerError))
	w.setReceiver("shop", r)
	end := w.lead()
	w.enqueue("shop", "r1")
	w.enqueue("shop", "r2")
	n := w.waitFor("shop", func(n *apiv1.Notices) bool { return strings.Contains(n.Problem, "500") })
	if n.Waiting != 2 || n.Lost != 0 {
		t.Errorf("%s", n)
	}
	w.waitRequests(20, r.ids)
	// Stop the leader during a request that the receiver has already recorded. A request that is cancelled in
	// transit could arrive after the recovery, and be counted as a duplicate.
	received := make(chan struct{}, 1)
	r.setHandler(func(_ http.ResponseWriter, req *http.Request) {
		received <- struct{}{}
		<-req.Context().Done()
		panic(http.ErrAbortHandler) // an empty response could still reach the sender, and count as a delivery
	})
	<-received
	end()
	r.setHandler(nil)
	before := len(r.ids())
	w.m = w.manager()
	w.enqueue("shop", "r3")
	w.lead()
	if n := w.waitFor("shop", queueEmpty); n.Problem != "" {
		t.Errorf("%s", n)
	}
	if got := r.ids()[before:]; !slices.Equal(got, []string{"r1-failed", "r2-failed", "r3-failed"}) {
		t.Errorf("notifications after the recovery = %q, want r1, r2 and r3 once each", got)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.delays) < 10 || !slices.Equal(w.delays[:8], []time.Duration{5e9, 10e9, 20e9, 40e9, 80e9, 160e9, 300e9, 300e9}) {
		t.Errorf("backoff delays = %s, want them to double from 5s up to 5m", w.delays)
	}
}

// An unreachable or slow receiver does not delay the notifications of other herds. A notification is dropped if its
// receiver has not accepted it after a day.
func TestSlowReceiver(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	release := make(chan struct{})
	slow := newReceiver(t, func(w http.ResponseWriter, _ *http.Request) {
		<-release
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	quick := newReceiver(t, nil)
	w.setReceiver("shop", slow)
	w.setReceiver("lab", quick)
	w.lead()
	w.enqueue("shop", "r1")
	w.waitRequests(1, slow.ids)
	w.enqueue("lab", "r2")
	w.waitFor("lab", queueEmpty)
	if n := w.waitFor("shop", func(*apiv1.Notices) bool { return true }); n.Waiting != 1 {
		t.Errorf("%s", n)
	}
	w.advance(25 * time.Hour)
	close(release)
	slow.Close()
	if n := w.waitFor("shop", queueEmpty); n.Lost != 1 || n.LostReason == "" {
		t.Errorf("%s", n)
	}
}

func TestRejectedReceivers(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	w.rules = egress.Rules{"hooks.example.org:443"}
	for _, c := range []struct {
		req  *apiv1.PutNoticesRequest
		want error
		says string
	}{
		{&apiv1.PutNoticesRequest{Herd: "none", Webhook: "https://hooks.example.org/x"}, errs.NotFound, `herd "none" not found`},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "http://hooks.example.org/x"}, errs.Invalid, "must use https"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "http://localhost.example.org/x"}, errs.Invalid, "must use https"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://"}, errs.Invalid, "must have a host"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://ann:secret@hooks.example.org"}, errs.Invalid, "no user"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://other.example.org/x"}, errs.Denied, "may not connect to other.example.org:443"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://hooks.example.org:8443/x"}, errs.Denied, "may not connect"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://hooks.example.org/x", Secret: "other"}, errs.NotFound, "no secret"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://hooks.example.org/x"}, nil, ""},
	} {
		_, err := w.m.Put(t.Context(), "key:1", c.req)
		if !errors.Is(err, c.want) || c.want != nil && (!strings.Contains(err.Error(), c.says) || errs.HintOf(err) == "") {
			t.Errorf("%s: %v", c.req, err)
		}
	}
}

// TestTestNotification sends test notifications. The egress allow-list must be checked again for each one, because
// the list may have changed since the receiver was configured.
func TestTestNotification(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	elsewhere := newReceiver(t, nil)
	r := newReceiver(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusAccepted)
		_, _ = io.WriteString(w, "thanks"+strings.Repeat(".", 1<<20)) // the client truncates the body
	})
	w.setReceiver("shop", r)
	a, err := w.m.Test(t.Context(), "key:1", "shop")
	if err != nil || !a.Taken || a.Status != 202 || !strings.HasPrefix(a.Answer, "thanks") || len(a.Answer) > maxResponseBytes {
		t.Errorf("%s, %v", a, err)
	}
	r.setHandler(http.RedirectHandler(elsewhere.URL+"/hook", http.StatusTemporaryRedirect).ServeHTTP)
	if a, err = w.m.Test(t.Context(), "key:1", "shop"); err != nil || a.Taken || a.Status != 307 || len(elsewhere.ids()) > 0 {
		t.Errorf("%s, %v", a, err)
	}
	w.rules = nil
	before := len(r.ids())
	if a, err = w.m.Test(t.Context(), "key:1", "shop"); !errors.Is(err, errs.Conflict) || !strings.Contains(errs.HintOf(err), "egress allow shop") || len(r.ids()) > before {
		t.Errorf("%s, %v", a, err)
	}
	if _, err := w.m.Test(t.Context(), "key:1", "lab"); !errors.Is(err, errs.NotFound) {
		t.Errorf("%v", err)
	}
	if err := w.m.Delete(t.Context(), "key:1", &apiv1.DeleteNoticesRequest{Herd: "shop"}); err != nil {
		t.Error(err)
	}
	w.enqueue("shop", "r1")
	if l, err := w.m.List(t.Context(), ""); err != nil || len(l.Notices) > 0 {
		t.Errorf("%s, %v", l, err)
	}
}

// A late run is reported once. An exhausted quota is reported at most once an hour. Both limits hold across leader
// changes.
func TestOngoingConditions(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	w := newTestEnv(t)
	r := newReceiver(t, nil)
	w.setReceiver("shop", r)
	if _, err := w.m.Put(t.Context(), "key:1", &apiv1.PutNoticesRequest{Herd: "shop", On: []string{Late}, Webhook: r.URL}); !errors.Is(err, errs.Invalid) {
		t.Errorf("late notifications without a time limit: got %v, want Invalid", err)
	}
	if _, err := w.m.Put(t.Context(), "key:1", &apiv1.PutNoticesRequest{
		Herd: "shop", On: []string{Late, Quota}, Late: durationpb.New(2 * time.Hour), Webhook: r.URL + "/hook", Secret: "hook", Ca: r.ca(),
	}); err != nil {
		t.Fatal(err)
	}
	// expectAt sets the time and the live runs, and checks which notifications have been received so far.
	expectAt := func(after time.Duration, live []Run, want ...string) {
		t.Helper()
		w.mu.Lock()
		w.now, w.live = time.Date(2027, 1, 7, 12, 0, 0, 0, time.UTC).Add(after), live
		w.mu.Unlock()
		w.m = w.manager()
		for range 2 {
			if err := w.m.checkConditions(t.Context(), &problemWatch{}); err != nil {
				t.Fatal(err)
			}
		}
		end := w.lead()
		w.waitFor("shop", queueEmpty)
		end()
		if got := r.ids(); !slices.Equal(got, want) {
			t.Fatalf("after %s: received %q, want %q", after, got, want)
		}
	}
	a, b := Run{ID: "a", Herd: "shop", Submitted: w.now}, Run{ID: "b", Herd: "shop", Submitted: w.now.Add(time.Hour), Quota: "its quota leaves none"}
	expectAt(time.Hour, []Run{a, {ID: "c", Herd: "lab"}})
	expectAt(2*time.Hour, []Run{a}, "a-late")
	first := []string{"a-late", "quota-20270107T143000Z"}
	expectAt(150*time.Minute, []Run{a, b}, first...)
	expectAt(160*time.Minute, []Run{a}, first...)
	expectAt(170*time.Minute, []Run{a, b}, first...)
	expectAt(4*time.Hour, []Run{b}, append(first, "b-late")...)
	expectAt(5*time.Hour, nil, append(first, "b-late")...)
	b.ID = "d"
	expectAt(6*time.Hour, []Run{b}, append(first, "b-late", "d-late", "quota-20270107T180000Z")...)
}
