package barn

import (
	"context"
	"errors"
	"testing"
)

func TestDraft(t *testing.T) {
	conf := testConfig(t, "n1", t.TempDir())
	conf.Registry.HandleBatch("batch")
	b := openSingle(t, conf)
	// The payloads are JSON strings, so the keys include the quotes.
	const a, merged, dropped = `"a"`, `"merged"`, `"dropped"`
	run := func(ctx context.Context, kind, key string) error {
		_, err := b.Propose(ctx, Command{Kind: kind, Version: 1, Payload: []byte(key)})
		return err
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(ctx context.Context, key, want string) {
		t.Helper()
		v, err := b.View(ctx, Linearizable)
		must(err)
		if got, _ := v.Get(key); string(got.Data) != want {
			t.Fatalf("%s = %q, want %q", key, got.Data, want)
		}
	}
	commits := 0
	newDraft := func() (*Draft, context.Context) {
		d, err := b.NewDraft(t.Context(), "test")
		must(err)
		ctx := d.Context(t.Context())
		must(errors.Join(run(ctx, "add", a), run(ctx, "add", a), run(ctx, "add", merged)))
		AfterCommit(ctx, func() { commits++ })
		return d, ctx
	}

	d, ctx := newDraft()
	rollback := d.Savepoint()
	must(run(ctx, "add", dropped))
	rollback()
	if run(ctx, "reject", a) == nil {
		t.Fatal("the draft accepted a command that its handler rejects")
	}
	expect(ctx, a, "xx")
	expect(t.Context(), a, "")
	must(run(t.Context(), "add", merged))
	must(d.Commit(t.Context(), "batch", "", merged))
	expect(t.Context(), a, "xx")
	expect(t.Context(), merged, "xx")
	expect(t.Context(), dropped, "")

	// A concurrent change, deletion and creation each make a draft stale.
	for _, kind := range []string{"add", "del", "add"} {
		d, _ = newDraft()
		must(run(t.Context(), kind, a))
		if err := d.Commit(t.Context(), "batch", "", merged); !errors.Is(err, ErrStaleDraft) {
			t.Errorf("after a concurrent %s: got %v", kind, err)
		}
		expect(t.Context(), merged, "xx")
	}
	if commits != 1 {
		t.Errorf("AfterCommit ran %d times, want once", commits)
	}
}
