package secrets

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/seal"
)

// Concurrent callers all get the same herd key. Rows sealed with it open only for that herd and run, and every
// access is audited.
func TestHerdKey(t *testing.T) {
	b, s := open(t)
	ctx := t.Context()
	const n = 8
	keys := make([][]byte, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			k, err := s.HerdKey(ctx, "system:scheduler", "analytics")
			if err != nil {
				t.Error(err)
			}
			keys[i] = k
		})
	}
	wg.Wait()
	if slices.ContainsFunc(keys, func(k []byte) bool { return len(k) != 32 || !bytes.Equal(k, keys[0]) }) {
		t.Fatalf("%d callers got different keys: %x", n, keys)
	}
	sealer, err := seal.NewRowSealer(keys[0], "analytics", "r-1")
	if err != nil {
		t.Fatal(err)
	}
	row := string(sealer.Append(nil, []byte("as it was read"), nil))

	o, err := s.OpenRejected(ctx, "key:k1", RejectedRows{Herd: "analytics", Run: "r-1", Block: "rejected"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := o.Open(row, nil); err != nil || string(got) != "as it was read" {
		t.Errorf("Open = %q, %v; want the original row", got, err)
	}
	r := audits(t, b, CmdOpenRejected)
	if len(r) != 1 || r[0].Outcome != "ok" || r[0].Principal != "key:k1" || r[0].Detail["run"] != "r-1" || r[0].Detail["block"] != "rejected" || r[0].Detail["herd"] != "analytics" {
		t.Errorf("unexpected audit records for the access: %+v", r)
	}
	if o, err = s.OpenRejected(ctx, "key:k1", RejectedRows{Herd: "analytics", Run: "r-2", Block: "rejected"}); err != nil {
		t.Fatal(err)
	}
	if got, err := o.Open(row, nil); !errors.Is(err, errs.Corrupt) {
		t.Errorf("opening the row as another run: got %q, %v; want Corrupt", got, err)
	}
	if _, err := s.OpenRejected(ctx, "key:k1", RejectedRows{Herd: "other", Run: "r-1"}); !errors.Is(err, errs.NotFound) {
		t.Errorf("herd without a key: got %v, want NotFound", err)
	}
	if r := audits(t, b, CmdOpenRejected); len(r) != 3 || r[2].Outcome != "not_found" {
		t.Errorf("unexpected audit records for the rejected access: %+v", r)
	}
	if _, err := s.HerdKey(ctx, "system:scheduler", "nobody"); !errors.Is(err, errs.NotFound) {
		t.Errorf("unknown herd: got %v, want NotFound", err)
	}
}

// The plaintext private key is not stored anywhere in Barn, and the sealed key cannot be opened as another herd's
// key.
func TestHerdKeyIsSealed(t *testing.T) {
	b, s := open(t)
	ctx := t.Context()
	if _, err := s.HerdKey(ctx, "system:scheduler", "analytics"); err != nil {
		t.Fatal(err)
	}
	v, err := b.View(ctx, barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	k, ok, err := readHerdKey(v, "analytics")
	if err != nil || !ok {
		t.Fatalf("readHerdKey = %t, %v; want true, nil", ok, err)
	}
	private, err := s.keys.Open(k.Box, herdKeyContext("analytics")...)
	if err != nil {
		t.Fatal(err)
	}
	v.Range("", func(key string, val barn.Value) bool {
		if bytes.Contains(val.Data, private) {
			t.Errorf("%s contains the private key in plaintext", key)
		}
		return true
	})
	if _, err := b.Propose(ctx, barn.Command{Kind: "test.move", Version: 1, Payload: []byte("/herdkey/analytics /herdkey/other")}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.OpenRejected(ctx, "key:k1", RejectedRows{Herd: "other", Run: "r"}); !errors.Is(err, errs.Corrupt) {
		t.Errorf("key copied to another herd: got %v, want Corrupt", err)
	}
}

func TestSize(t *testing.T) {
	b, s := open(t)
	if _, err := s.Put(t.Context(), "operator:alice", "1", "analytics", "a", make([]byte, 123)); err != nil {
		t.Fatal(err)
	}
	v, err := b.View(t.Context(), barn.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	if n, ok, err := Size(v, "analytics", "a", Use{}); n != 123 || !ok || err != nil {
		t.Errorf("Size = %d, %t, %v; want 123, true, nil", n, ok, err)
	}
	if _, ok, err := Size(v, "analytics", "b", Use{}); ok || err != nil {
		t.Errorf("Size of a missing secret = %t, %v; want false, nil", ok, err)
	}
}
