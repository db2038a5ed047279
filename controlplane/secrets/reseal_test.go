package secrets

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

// rotated gives the store a new key, which seals from then on, and returns the one before.
func rotated(t *testing.T, b *barn.Barn, s *Store) (ring *seal.Ring, old seal.KEK) {
	t.Helper()
	if err := b.Raise(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	ring = s.keys.(keys).Ring
	old = ring.Keys()[0]
	next, err := seal.NewKEK()
	if err != nil {
		t.Fatal(err)
	}
	if err := ring.Add(next); err != nil {
		t.Fatal(err)
	}
	return ring, old
}

func resealAll(t *testing.T, s *Store, old seal.KEK) (entries int) {
	t.Helper()
	for {
		some, err := s.Reseal(t.Context(), "cluster", old.ID())
		if err != nil {
			t.Fatal(err)
		}
		if !some {
			return entries
		}
		entries++
	}
}

func TestResealAll(t *testing.T) {
	b, s := open(t)
	ctx := t.Context()
	want := map[string]string{}
	for i := range 12 { // 64 KiB each: more than an entry holds
		path := fmt.Sprintf("big/%d", i)
		want[path] = strings.Repeat(fmt.Sprint(i%10), MaxValue)
		if _, err := s.Put(ctx, "operator:alice", "", "analytics", path, []byte(want[path])); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Put(ctx, "operator:alice", "", "analytics", "gone", []byte("x")); err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(ctx, "operator:alice", "", "analytics", "gone"); err != nil {
		t.Fatal(err)
	}
	public, err := s.HerdKey(ctx, "system:scheduler", "analytics")
	if err != nil {
		t.Fatal(err)
	}
	maskKey := func(herd string) string {
		t.Helper()
		_, keyErr := s.HerdKey(ctx, "system:scheduler", herd)
		v, viewErr := s.barn.View(ctx, barn.Linearizable)
		key, err := s.MaskKey(v, herd)
		if err := errors.Join(keyErr, viewErr, err); err != nil {
			t.Fatal(err)
		}
		return string(key)
	}
	masks := maskKey("analytics")
	rows, err := seal.NewRowSealer(public, "analytics", "r-1")
	if err != nil {
		t.Fatal(err)
	}
	before := rows.Append(nil, []byte("a row of before"), nil)
	// A value that opens in no place must not hold the rotation up.
	if _, err := b.Propose(ctx, barn.Command{Kind: "test.move", Version: 1, Payload: []byte("/secrets/analytics/big/1 /secrets/other/moved"), Time: time.Now()}); err != nil {
		t.Fatal(err)
	}

	ring, old := rotated(t, b, s)
	if n := resealAll(t, s, old); n < 3 {
		t.Errorf("%d entries", n)
	}
	v, err := b.View(ctx, barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	if what := Sealed(v, old.ID()); what != "" {
		t.Errorf("%s is sealed with the old key", what)
	}
	if err := ring.Drop(old.ID()); err != nil {
		t.Fatal(err)
	}
	for path, value := range want {
		if got, err := read1(s, ctx, "analytics", path); err != nil || got != value {
			t.Errorf("%s: %.10q, %v", path, got, err)
		}
	}
	if _, err := read1(s, ctx, "other", "moved"); !errors.Is(err, errs.Corrupt) {
		t.Errorf("a value that was moved: %v", err)
	}
	if list, err := List(v, "analytics"); err != nil || len(list) != len(want) || list[0].Version != 1 {
		t.Errorf("%+v, %v", list, err)
	}
	if maskKey("analytics") != masks || maskKey("other") == masks {
		t.Error("the key of masks has changed, or is that of another herd")
	}
	// Rows are sealed to a new pair, and those of before stay readable.
	now, err := s.HerdKey(ctx, "system:scheduler", "analytics")
	if err != nil || string(now) == string(public) {
		t.Fatalf("the herd's pair is the one of before, %v", err)
	}
	if rows, err = seal.NewRowSealer(now, "analytics", "r-1"); err != nil {
		t.Fatal(err)
	}
	o, err := s.OpenRejected(ctx, "key:k1", Opening{Herd: "analytics", Run: "r-1", Block: "rejected"})
	if err != nil {
		t.Fatal(err)
	}
	for sealed, want := range map[string]string{string(before): "a row of before", string(rows.Append(nil, []byte("another"), nil)): "another"} {
		if got, err := o.Open(sealed, nil); err != nil || string(got) != want {
			t.Errorf("%q, %v", got, err)
		}
	}
}

// A value that is written between the reading and the entry stays as it was written.
func TestResealOverwritesNothing(t *testing.T) {
	b, s := open(t)
	ctx := t.Context()
	if _, err := s.Put(ctx, "operator:alice", "", "analytics", "db/pw", []byte("one")); err != nil {
		t.Fatal(err)
	}
	ring, old := rotated(t, b, s)
	racing := New(b, &writesFirst{keys: keys{ring}, write: func() {
		if _, err := s.Put(ctx, "operator:alice", "", "analytics", "db/pw", []byte("two")); err != nil {
			t.Error(err)
		}
	}})
	if some, err := racing.Reseal(ctx, "cluster", old.ID()); err != nil || !some {
		t.Fatalf("%t, %v", some, err)
	}
	if got, err := read1(s, ctx, "analytics", "db/pw"); err != nil || got != "two" {
		t.Errorf("%q, %v", got, err)
	}
	if r := audits(t, b, CmdReseal); len(r) != 1 || r[0].Detail["values"] != "0" {
		t.Errorf("%+v", r)
	}
}

// writesFirst has somebody write when a value was read and is not sealed anew yet.
type writesFirst struct {
	keys
	write func()
}

func (w *writesFirst) Open(b seal.Box, context ...string) ([]byte, error) {
	w.write()
	return w.keys.Open(b, context...)
}

// What was sealed with a key that the cluster gave up is refused: nobody could open it.
func TestGivenUpKeySealsNothing(t *testing.T) {
	b, s := open(t)
	ctx := context.Background()
	if err := b.Raise(ctx, 2); err != nil {
		t.Fatal(err)
	}
	old := s.keys.(keys).Keys()[0]
	if _, err := b.Propose(ctx, barn.Command{Kind: "test.give_up", Version: 1, Payload: []byte(old.ID()), Time: time.Now()}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Put(ctx, "operator:alice", "", "analytics", "db/pw", []byte("one")); !errors.Is(err, errs.Conflict) {
		t.Errorf("a secret: %v", err)
	}
	if _, err := s.HerdKey(ctx, "system:scheduler", "analytics"); !errors.Is(err, errs.Conflict) {
		t.Errorf("a herd's key: %v", err)
	}
}
