package llm

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/tools/testenv"
)

type fixedKey struct{ seal.KEK }

func (k fixedKey) Sealing(barn.View) (seal.KEK, error) { return k.KEK, nil }

type leader struct {
	*server
	t *testing.T
}

func newLeader(t *testing.T) leader {
	t.Helper()
	t.Parallel()
	reg := &barn.Registry{}
	register(reg, lifecycle.Control{})
	secrets.Register(reg, secrets.Options{
		HerdExists: func(*barn.Tx, string) bool { return true }, MaySeal: func(*barn.Tx, seal.Box) error { return nil },
	})
	reg.Handle("put", 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, key string) (any, error) {
		tx.Put(key, []byte("{}"))
		return nil, nil
	}))
	reg.Handle("host", 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, h hosting) (any, error) { return nil, h.save(tx) }))
	reg.Handle("restore", 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, _ any) (any, error) { return nil, Service().FromBackup(tx) }))
	addr, transport := raft.NewInmemTransport("")
	b, err := barn.Open(t.Context(), barn.Config{
		ID: "n1", Dir: t.TempDir(), Registry: reg, Transport: barn.Transport{Custom: transport},
		Logger: slog.New(slog.DiscardHandler), SegmentSize: 1 << 20, DiskReserve: 1, TimeScale: 1,
		Fatal: func(err error) { t.Errorf("barn: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	kek, err := seal.NewKEK()
	l := leader{&server{h: &service.Host{Barn: b, Secrets: secrets.New(b, fixedKey{kek})}}, t}
	l.must(errors.Join(err, b.Bootstrap([]barn.Member{{ID: "n1", Addr: string(addr), Voter: true}})))
	_, err = b.WaitLeadership(t.Context())
	l.must(errors.Join(err, b.RaiseStateVersion(t.Context(), barn.StateVersion)))
	return l
}

func (l leader) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l leader) view() barn.View {
	v, err := l.h.Barn.View(l.t.Context(), barn.Linearizable)
	l.must(err)
	return v
}

func (l leader) dump(prefix string) (text string) {
	l.view().Range(prefix, func(key string, v barn.Value) bool {
		text += key + " " + string(v.Data) + "\n"
		return true
	})
	return text
}

func entry(key string, subjects ...string) llmhost.Entry {
	return llmhost.Entry{Key: key, Value: json.RawMessage(`"answer to ` + key + `"`), Subjects: subjects}
}

func (l leader) expectLookup(herd, want string, entries ...llmhost.Entry) {
	l.t.Helper()
	found, err := l.lookup(l.t.Context(), l.view(), herd, entries)
	answers := make([]string, len(found))
	for i, answer := range found {
		answers[i] = string(answer) // As a json.RawMessage, a miss would print like a stored null.
	}
	if got := fmt.Sprint(answers); err != nil || got != want {
		l.t.Errorf("lookup in herd %s returned %s, want %s: %v", herd, got, want, err)
	}
}

func TestCache(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	l, ctx := newLeader(t), t.Context()
	forget := func(herd, subject string, want int) {
		t.Helper()
		if n, err := Forget(ctx, l.h, herd, subject); n != want || err != nil {
			t.Errorf("forgetting %s in %s removed %d answers, want %d: %v", subject, herd, n, want, err)
		}
	}
	forget("sales", "subject-ann", 0)
	l.must(l.store(ctx, l.view(), "sales", []llmhost.Entry{entry("key-one", "subject-ann"), entry("key-two", "subject-cy")}))
	l.expectLookup("sales", `["answer to key-one" ]`, entry("key-one", "subject-bob"), entry("key-three", "subject-bob"))
	l.expectLookup("lab", `[]`, entry("key-one"))
	for _, word := range []string{"key-", "subject-", "answer to", "YW5zd2VyIHRv", "ImFuc3dlciB0"} {
		if all := l.dump(cachePrefix); strings.Contains(all, word) {
			t.Errorf("the state contains %q in plain text:\n%s", word, all)
		}
	}
	forget("lab", "subject-bob", 0)
	forget("sales", "subject-bob", 1) // the answer was stored for ann, but is removed because bob's row read it from the cache
	l.expectLookup("sales", `[ "answer to key-two"]`, entry("key-one"), entry("key-two"))

	l.must(l.h.Propose(ctx, "restore", nil, "", nil))
	l.expectLookup("sales", `[]`, entry("key-two"))
}

func TestCacheIsBoundedBySizeAndAge(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	l, ctx := newLeader(t), t.Context()
	l.must(l.h.Propose(ctx, "put", "/herds/sales", "", nil))
	for _, herd := range []string{"sales", "gone"} {
		for i := range 5 {
			a := answer{Name: fmt.Sprint("answer-", i), Sealed: []byte("x")}
			l.must(l.h.Propose(ctx, cmdStore, storePayload{herd, 3 * a.size(), []answer{a, a}}, "", nil))
		}
	}
	l.must(l.expire(ctx, time.Now()))
	if kept := l.dump(string(answers)); strings.Count(kept, "\n") != 3 || !strings.HasPrefix(kept, string(answers)+"sales/answer-2 ") {
		t.Errorf("want the three newest answers of the existing herd, got\n%s", kept)
	}
	l.must(l.expire(ctx, time.Now().Add(llmhost.Retention)))
	if left := l.dump(cachePrefix); left != "" {
		t.Errorf("keys remain after the retention period:\n%s", left)
	}
}

func TestLedgersExpireWithTheirRuns(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	l, ctx := newLeader(t), t.Context()
	l.must(l.h.Propose(ctx, "put", model.LivePrefix+"live", "", nil))
	held := func(run string, epoch uint64) int64 {
		a := &attempt{key: &v1.SliceKey{Run: run, Slice: "s", Epoch: epoch}, slice: &model.SliceSpec{Providers: map[string]string{"topics": "p"}}}
		g, err := l.claim(ctx, a, llmhost.Claim{Block: "topics", Limit: 100, Need: 10, Want: 70})
		l.must(err)
		return g.Held
	}
	if a, b := held("live", 1), held("over", 1); a != 70 || b != 70 {
		t.Errorf("the first attempts hold %d and %d of their budgets, want 70 each", a, b)
	}
	l.must(l.sweepLedgers(ctx))
	if n := held("live", 2); n != 30 || l.dump(string(ledgers)+"over") != "" {
		t.Errorf("the second attempt holds %d, want 30, and the finished run must have no ledger; the ledgers are\n%s", n, l.dump(string(ledgers)))
	}
}

func TestProviders(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	l, ctx := newLeader(t), t.Context()
	l.must(l.h.Propose(ctx, "put", "/herds/sales", "", nil))
	for _, c := range []struct {
		req  *v1.PutLLMProviderRequest
		want error
	}{
		{&v1.PutLLMProviderRequest{Herd: "sales", Url: "https://llm.example/v1", Prices: []string{"m=1/2 USD"}, Options: `{"logprobs": null}`}, nil},
		{&v1.PutLLMProviderRequest{Herd: "sales", Url: "https://llm.example", Options: `{"model": "other"}`}, errs.Invalid},
		{&v1.PutLLMProviderRequest{Herd: "sales"}, errs.Invalid},
		{&v1.PutLLMProviderRequest{Herd: "sales", Url: "https://llm.example", Program: &v1.LLMProgram{}}, errs.Invalid},
		{&v1.PutLLMProviderRequest{Herd: "sales", Program: &v1.LLMProgram{Spec: &v1.JobSpec{}}}, errs.Invalid},
		{&v1.PutLLMProviderRequest{Herd: "sales", Program: &v1.LLMProgram{Spec: &v1.JobSpec{Array: "1-9"}, Script: &v1.JobScript{}}}, errs.Invalid},
		{&v1.PutLLMProviderRequest{Herd: "nobody", Url: "https://llm.example/v1"}, errs.NotFound},
		{&v1.PutLLMProviderRequest{Herd: "sales", Url: "http://127.0.0.1:8080/v1"}, errs.Denied}, // the caller is not an operator
		{&v1.PutLLMProviderRequest{Herd: "sales", Url: "llm.example"}, errs.Invalid},
		{&v1.PutLLMProviderRequest{Herd: "sales", Url: "https://llm.example", Prices: []string{"cheap"}}, errs.Invalid},
		{&v1.PutLLMProviderRequest{Herd: "sales", Url: "https://llm.example", Ca: "no PEM"}, errs.Invalid},
	} {
		c.req.Name = "named"
		if _, err := l.PutProvider(ctx, c.req); !errors.Is(err, c.want) {
			t.Errorf("%v: got %v, want %v", c.req, err, c.want)
		}
	}
	for _, c := range []struct {
		herd, named string
		want        error
	}{{"sales", "named", nil}, {"sales", "other", errs.Denied}, {"lab", "named", errs.NotFound}} {
		a := &attempt{view: l.view(), herd: c.herd, slice: &model.SliceSpec{Providers: map[string]string{"topics": c.named}}}
		if p, err := a.provider("named"); !errors.Is(err, c.want) || err == nil && (p.Prices["m"].Output != 2e9 || p.Options.String() != `{"logprobs":null}`) {
			t.Errorf("a slice in herd %s that uses provider %s got %+v, %v", c.herd, c.named, p, err)
		}
	}
	a := &attempt{view: l.view(), herd: "sales", slice: &model.SliceSpec{Providers: map[string]string{"topics": "named"}}}
	if _, err := a.target("named" + llmhost.ProgramSuffix); !errors.Is(err, errs.Denied) {
		t.Errorf("a step that expects a program was routed to a URL: %v", err)
	}
}
