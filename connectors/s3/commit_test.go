package s3

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/servers"
)

const numberedKey = "out/{#}.csv"

func keyNumber(n int) string { return fmt.Sprintf("out/%010d.csv", n) }

// stageNumbers stages files whose content is the publication's ID.
func (b *bucket) stageNumbers(t *testing.T, id string, numbers ...int) []connector.Receipt {
	t.Helper()
	var chunks []connector.Chunk
	for _, n := range numbers {
		chunks = append(chunks, connector.Chunk{URI: "s3://" + b.name + "/" + keyNumber(n), Number: 1, Data: []byte(id)})
	}
	receipts, err := b.Stage(t.Context(), b.endpoint(numberedKey, true), id, chunks)
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range chunks {
		receipts[i].URI, receipts[i].Number = c.URI, c.Number
	}
	return receipts
}

func (b *bucket) commit(t *testing.T, id string, receipts []connector.Receipt) error {
	return b.Commit(t.Context(), b.endpoint(numberedKey, true), id, receipts)
}

func (b *bucket) mustCommit(t *testing.T, id string, receipts []connector.Receipt) {
	t.Helper()
	if err := b.commit(t, id, receipts); err != nil {
		t.Fatal(err)
	}
}

func (b *bucket) wantNumbers(t *testing.T, content string, numbers ...int) {
	t.Helper()
	want := map[string]string{}
	for _, n := range numbers {
		want[keyNumber(n)] = content
	}
	if got, err := b.read(t.Context(), "out/"); err != nil || !maps.Equal(got, want) {
		t.Errorf("objects = %q, %v; want %q", got, err, want)
	}
}

// behindProxy returns a new bucket whose requests pass intercept.
func behindProxy(t *testing.T, server *servers.S3, name string, intercept func(http.ResponseWriter, *http.Request) bool) *bucket {
	front := *server
	front.Endpoint = server.Proxy(t, "127.0.0.1", intercept)
	return newBucket(t, &front, name)
}

func wantLost(t *testing.T, err, want error) {
	t.Helper()
	if !connector.IsLost(err) || !errors.Is(err, want) {
		t.Errorf("Commit = %v, want a loss with %q", err, want)
	}
}

func TestOverlappingWriters(t *testing.T) {
	isolateEnv(t)
	server := servers.StartS3(t)
	t.Run("the last completion wins", func(t *testing.T) {
		b := newBucket(t, server, "completion")
		early := b.stageNumbers(t, "early", 0, 1, 5)
		b.mustCommit(t, "late", b.stageNumbers(t, "late", 1, 2))
		b.mustCommit(t, "early", early)
		b.wantNumbers(t, "early", 0, 1, 5)
	})
	t.Run("the last start wins", func(t *testing.T) {
		b := behindProxy(t, server, "start", server.OrderByStart())
		early := b.stageNumbers(t, "early", 0, 1, 5)
		b.mustCommit(t, "late", b.stageNumbers(t, "late", 1, 2))
		wantLost(t, b.commit(t, "early", early), errSuperseded)
		b.wantNumbers(t, "late", 1, 2)
		if n := (&stagedTrials{bucket: b}).uploads(t); n != 0 {
			t.Errorf("%d uploads are left", n)
		}
	})
	t.Run("a key is deleted", func(t *testing.T) {
		b := behindProxy(t, server, "deleted", server.OrderByStart())
		b.mustCommit(t, "old", b.stageNumbers(t, "old", 0, 1))
		receipts := b.stageNumbers(t, "new", 0)
		c, _, err := b.open(t.Context(), b.endpoint("", false))
		if err == nil {
			_, err = c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &b.name, Key: aws.String(keyNumber(0))})
		}
		if err != nil {
			t.Fatal(err)
		}
		wantLost(t, b.commit(t, "new", receipts), errSuperseded)
		b.wantNumbers(t, "old", 1)
	})
	t.Run("a file appears during the commit", func(t *testing.T) {
		direct := &bucket{store: &store{}, server: server, name: "mixed"}
		b := behindProxy(t, server, "mixed", func(_ http.ResponseWriter, r *http.Request) bool {
			if r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
				direct.put(t, map[string]string{keyNumber(7): "same"})
			}
			return false
		})
		wantLost(t, b.commit(t, "same", b.stageNumbers(t, "same", 0)), errMixed)
		b.wantNumbers(t, "same", 0, 7)
	})
	t.Run("the deletions are repeated", func(t *testing.T) {
		var refuses atomic.Bool
		b := behindProxy(t, server, "repeated", func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodDelete || !refuses.Load() {
				return false
			}
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			return true
		})
		b.mustCommit(t, "old", b.stageNumbers(t, "old", 0, 1))
		receipts := b.stageNumbers(t, "new", 0, 2)
		refuses.Store(true)
		wantPermanent(t, b.commit(t, "new", receipts), "access denied")
		refuses.Store(false)
		b.mustCommit(t, "new", receipts)
		b.wantNumbers(t, "new", 0, 2)
	})
}
