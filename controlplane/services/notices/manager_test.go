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
)

// world is a control plane with a Barn, whose pauses last a millisecond.
type world struct {
	t     *testing.T
	b     *barn.Barn
	m     *Manager
	rules egress.Rules

	mu     sync.Mutex
	now    time.Time
	pauses []time.Duration
	live   []Run
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, now: time.Date(2027, 1, 7, 12, 0, 0, 0, time.UTC)}
	reg := &barn.Registry{}
	Register(reg, Hooks{
		HerdExists: func(_ *barn.Tx, herd string) bool { return herd == "shop" || herd == "lab" },
		Egress:     func(*barn.Tx, string) (egress.Rules, error) { return w.rules, nil },
		HasSecret:  func(_ *barn.Tx, _, path string) (bool, error) { return path == "hook", nil },
	})
	reg.Handle("test.owe", 1, handler(func(tx *barn.Tx, n Notice) error { return Owe(tx, n) }))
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
	w.b = b
	w.m = w.manager()
	return w
}

func (w *world) manager() *Manager {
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

func (w *world) Now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

func (w *world) After(d time.Duration) <-chan time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d != lookEvery {
		w.pauses = append(w.pauses, d)
	}
	return time.After(time.Millisecond)
}

func (w *world) pass(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now = w.now.Add(d)
}

// lead has the manager lead until the function that it returns is called.
func (w *world) lead() (end func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	done := make(chan error)
	go func() { done <- w.m.Lead(ctx) }()
	var once sync.Once
	end = func() {
		once.Do(func() {
			cancel()
			if err := <-done; err != nil {
				w.t.Errorf("the leader's loop: %v", err)
			}
		})
	}
	w.t.Cleanup(end)
	return end
}

func (w *world) set(herd string, r *receiverServer) *apiv1.Notices {
	w.t.Helper()
	w.rules = append(w.rules, egress.Rule(r.Listener.Addr().String()))
	n, err := w.m.Put(w.t.Context(), "key:1", &apiv1.PutNoticesRequest{Herd: herd, On: []string{Failed}, Webhook: r.URL + "/hook", Secret: "hook", Ca: r.ca()})
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

func (w *world) owe(herd, run string) {
	w.t.Helper()
	n := Notice{ID: run + "-failed", Kind: Failed, Herd: herd, Run: run, Pipeline: "sales", State: "failed", Reason: "slice a: exit", NextStep: "mend it", Time: w.Now()}
	if err := w.m.propose(w.t.Context(), "test", "test.owe", "", n); err != nil {
		w.t.Fatal(err)
	}
}

// settled waits until a herd's record is as wanted.
func (w *world) settled(herd string, is func(*apiv1.Notices) bool) *apiv1.Notices {
	w.t.Helper()
	var last *apiv1.ListNoticesResponse
	for range 5000 {
		var err error
		if last, err = w.m.List(w.t.Context(), herd); err != nil {
			w.t.Fatal(err)
		}
		if is(last.Notices[0]) {
			return last.Notices[0]
		}
		time.Sleep(2 * time.Millisecond)
	}
	w.t.Fatalf("it stays %s", last)
	return nil
}

func none(n *apiv1.Notices) bool { return n.Waiting == 0 }

// receiverServer is a real HTTP server whose answers a test says.
type receiverServer struct {
	*httptest.Server
	t *testing.T

	mu     sync.Mutex
	answer http.HandlerFunc // nil: 204
	got    []string         // ids of notices, in the order of their arrival
}

func newReceiver(t *testing.T, answer http.HandlerFunc) *receiverServer {
	r := &receiverServer{t: t, answer: answer}
	r.Server = httptest.NewTLSServer(r)
	r.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	t.Cleanup(r.Close)
	return r
}

func (r *receiverServer) ca() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.Certificate().Raw}))
}

func (r *receiverServer) say(answer http.HandlerFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answer = answer
}

func (r *receiverServer) ids() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.got)
}

func (r *receiverServer) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	text, err := io.ReadAll(req.Body)
	var n body
	if err = errors.Join(err, json.Unmarshal(text, &n)); err != nil || req.Method != http.MethodPost || req.URL.Path != "/hook" {
		r.t.Errorf("%s %s has %s, %v", req.Method, req.URL, text, err)
	}
	mac := hmac.New(sha256.New, []byte("key"))
	mac.Write(text)
	if got, want := req.Header.Get("Runink-Signature"), "sha256="+hex.EncodeToString(mac.Sum(nil)); got != want {
		r.t.Errorf("the signature is %s, want %s", got, want)
	}
	r.mu.Lock()
	r.got = append(r.got, n.ID)
	answer := r.answer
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

// A receiver that fails gets each notice after it came back, once, also when another leader sends the rest.
func TestReceiverComesBack(t *testing.T) {
	w := newWorld(t)
	r := newReceiver(t, status(http.StatusInternalServerError))
	w.set("shop", r)
	end := w.lead()
	w.owe("shop", "r1")
	w.owe("shop", "r2")
	n := w.settled("shop", func(n *apiv1.Notices) bool { return strings.Contains(n.Problem, "500") })
	if n.Waiting != 2 || n.Lost != 0 {
		t.Errorf("%s", n)
	}
	for len(r.ids()) < 20 {
		time.Sleep(time.Millisecond)
	}
	end()
	r.say(nil)
	before := len(r.ids())
	w.m = w.manager()
	w.owe("shop", "r3")
	w.lead()
	if n := w.settled("shop", none); n.Problem != "" {
		t.Errorf("%s", n)
	}
	if got := r.ids()[before:]; !slices.Equal(got, []string{"r1-failed", "r2-failed", "r3-failed"}) {
		t.Errorf("it took %q", got)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.pauses) < 10 || !slices.Equal(w.pauses[:8], []time.Duration{5e9, 10e9, 20e9, 40e9, 80e9, 160e9, 300e9, 300e9}) {
		t.Errorf("pauses of %s", w.pauses)
	}
}

// A receiver that nobody answers at, or that takes its time, delays no other herd. What it did not take for a day is
// given up.
func TestSlowReceiver(t *testing.T) {
	w := newWorld(t)
	release := make(chan struct{})
	slow := newReceiver(t, func(w http.ResponseWriter, _ *http.Request) {
		<-release
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	quick := newReceiver(t, nil)
	w.set("shop", slow)
	w.set("lab", quick)
	w.lead()
	w.owe("shop", "r1")
	for len(slow.ids()) == 0 {
		time.Sleep(time.Millisecond)
	}
	w.owe("lab", "r2")
	w.settled("lab", none)
	if n := w.settled("shop", func(*apiv1.Notices) bool { return true }); n.Waiting != 1 {
		t.Errorf("%s", n)
	}
	w.pass(25 * time.Hour)
	close(release)
	slow.Close()
	if n := w.settled("shop", none); n.Lost != 1 || n.LostReason == "" {
		t.Errorf("%s", n)
	}
}

func TestRefusedReceivers(t *testing.T) {
	w := newWorld(t)
	w.rules = egress.Rules{"hooks.example.org:443"}
	for _, c := range []struct {
		req  *apiv1.PutNoticesRequest
		want error
		says string
	}{
		{&apiv1.PutNoticesRequest{Herd: "none", Webhook: "https://hooks.example.org/x"}, errs.NotFound, "no herd"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "http://hooks.example.org/x"}, errs.Invalid, "not https"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "http://localhost.example.org/x"}, errs.Invalid, "not https"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://"}, errs.Invalid, "no host"},
		{&apiv1.PutNoticesRequest{Herd: "shop", Webhook: "https://ann:secret@hooks.example.org"}, errs.Invalid, "a user"},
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

// What is allowed when a receiver is set may be forbidden when something is sent.
func TestTest(t *testing.T) {
	w := newWorld(t)
	elsewhere := newReceiver(t, nil)
	r := newReceiver(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusAccepted)
		_, _ = io.WriteString(w, "thanks"+strings.Repeat(".", 1<<20)) // cut off by the client
	})
	w.set("shop", r)
	a, err := w.m.Test(t.Context(), "key:1", "shop")
	if err != nil || !a.Taken || a.Status != 202 || !strings.HasPrefix(a.Answer, "thanks") || len(a.Answer) > maxAnswer {
		t.Errorf("%s, %v", a, err)
	}
	r.say(http.RedirectHandler(elsewhere.URL+"/hook", http.StatusTemporaryRedirect).ServeHTTP)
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
	w.owe("shop", "r1")
	if l, err := w.m.List(t.Context(), ""); err != nil || len(l.Notices) > 0 {
		t.Errorf("%s, %v", l, err)
	}
}

// A run that is late is told once, and a quota that runs wait for once an hour, also by another leader.
func TestWhatLasts(t *testing.T) {
	w := newWorld(t)
	r := newReceiver(t, nil)
	w.set("shop", r)
	if _, err := w.m.Put(t.Context(), "key:1", &apiv1.PutNoticesRequest{Herd: "shop", On: []string{Late}, Webhook: r.URL}); !errors.Is(err, errs.Invalid) {
		t.Errorf("late without a time: %v", err)
	}
	if _, err := w.m.Put(t.Context(), "key:1", &apiv1.PutNoticesRequest{
		Herd: "shop", On: []string{Late, Quota}, Late: durationpb.New(2 * time.Hour), Webhook: r.URL + "/hook", Secret: "hook", Ca: r.ca(),
	}); err != nil {
		t.Fatal(err)
	}
	// at has some runs live at a time, and checks which notices there are by then.
	at := func(after time.Duration, live []Run, want ...string) {
		t.Helper()
		w.mu.Lock()
		w.now, w.live = time.Date(2027, 1, 7, 12, 0, 0, 0, time.UTC).Add(after), live
		w.mu.Unlock()
		w.m = w.manager()
		for range 2 {
			if err := w.m.lasting(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		end := w.lead()
		w.settled("shop", none)
		end()
		if got := r.ids(); !slices.Equal(got, want) {
			t.Fatalf("after %s there are %q, want %q", after, got, want)
		}
	}
	a, b := Run{ID: "a", Herd: "shop", Submitted: w.now}, Run{ID: "b", Herd: "shop", Submitted: w.now.Add(time.Hour), Quota: "its quota leaves none"}
	at(time.Hour, []Run{a, {ID: "c", Herd: "lab"}})
	at(2*time.Hour, []Run{a}, "a-late")
	first := []string{"a-late", "quota-20270107T143000Z"}
	at(150*time.Minute, []Run{a, b}, first...)
	at(160*time.Minute, []Run{a}, first...)
	at(170*time.Minute, []Run{a, b}, first...)
	at(4*time.Hour, []Run{b}, append(first, "b-late")...)
	at(5*time.Hour, nil, append(first, "b-late")...)
	b.ID = "d"
	at(6*time.Hour, []Run{b}, append(first, "b-late", "d-late", "quota-20270107T180000Z")...)
}
