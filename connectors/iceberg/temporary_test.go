package iceberg

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func (f *fixture) wantTemporaryFiles(want int) {
	f.Helper()
	var names []string
	for _, file := range must(f.client.store.List(f.Context(), f.load().directory("data"), "")) {
		if strings.HasPrefix(file.Name, temporaryPrefix) {
			names = append(names, file.Name)
		}
	}
	if len(names) != want {
		f.Errorf("the temporary files are %v, want %d", names, want)
	}
}

func TestLocalSpillHasNoName(t *testing.T) {
	f := newTable(t, "mode=upsert", "key=id")
	f.client.budget = 16
	f.beforeNextCommit(func() { f.wantTemporaryFiles(0) })
	f.write(items + "; 1 a; 1 b")
	f.want("1 b")
}

// testAbandonedFiles needs a table in S3 that has the columns of items.
func testAbandonedFiles(f *fixture) {
	restart := func() *fixture { return f.writer("mode=upsert", "key=id") }
	abandon := func(id string) {
		w := restart()
		w.client.store.publication = digestOf(id)
		must(w.load().writeTemporary(f.Context(), []byte("keys")))
	}
	abandon("another writer")
	p := f.publication(items + "; 1 a")
	for range 2 { // killed before the commit, and after it
		abandon(p.ID)
		f.wantTemporaryFiles(2)
		f.check(restart().publish(p))
		f.wantTemporaryFiles(1)
	}
	rows := f.rowsOf(must(f.splits()))
	f.check(restart().client.sweep(f.Context(), f.load(), time.Now().Add(2*abandonedAfter)))
	f.wantTemporaryFiles(0)

	ctx, cancel := context.WithCancel(f.Context())
	defer cancel()
	w := restart()
	w.client.budget = 16
	w.beforeNextCommit(cancel)
	if err := w.connector.Publish(ctx, w.sink, f.publication(items+"; 1 b")); !errors.Is(err, context.Canceled) {
		f.Errorf("got the error %v, want a cancellation", err)
	}
	f.wantTemporaryFiles(0)
	f.want(rows)
}
