package artifacts

import "testing"

func TestMoveRemovesOnlyAbandonedCopies(t *testing.T) {
	d, err := openDisk(t.TempDir(), func() uint64 { return 0 })
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		herd   string
		active bool
		want   int64
	}{"abandoned copy": {"", false, 0}, "active copy": {"", true, 1}, "paused upload": {"sales", false, 1}} {
		w, err := d.create(t.Context(), digestOf(name), c.herd, 2, 0)
		if err == nil {
			_, err = w.Write([]byte{0})
		}
		if err == nil && !c.active {
			err = w.Close()
		}
		if err == nil {
			err = d.removePartialCopies()
		}
		if err == nil && c.active {
			err = w.Close()
		}
		if got := d.received(digestOf(name), c.herd); err != nil || got != c.want {
			t.Errorf("%s: %d bytes remain, want %d; error: %v", name, got, c.want, err)
		}
	}
}
