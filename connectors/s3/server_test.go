package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestMain(m *testing.M) { connectortest.Main(m, &store{}) }

// isolateEnv hides the AWS settings of the user who runs the tests.
func isolateEnv(t *testing.T) {
	t.Helper()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
			if err := os.Unsetenv(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "credentials"))
}

// bucket is a bucket on a real server.
type bucket struct {
	*store
	server *servers.S3
	name   string
}

func newBucket(t *testing.T, server *servers.S3, name string) *bucket {
	t.Helper()
	b := &bucket{store: &store{}, server: server, name: name}
	c, _, err := b.open(t.Context(), b.endpoint("", false))
	if err == nil {
		_, err = c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name})
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

const serverEnv = "RUNINK_TEST_S3"

// startServer starts the server that `make test-ceph` or `make test-minio` selects. The default is versitygw.
func startServer(t *testing.T) *servers.S3 {
	t.Helper()
	start := map[string]func(servers.Owner) *servers.S3{"": servers.StartS3, "ceph": servers.StartCeph, "minio": servers.StartMinIO}[os.Getenv(serverEnv)]
	if start == nil {
		t.Fatalf("%s is neither ceph nor minio", serverEnv)
	}
	return start(t)
}

func (b *bucket) endpoint(key string, sink bool) connector.Endpoint {
	return connector.Endpoint{
		URI: "s3://" + b.name + "/" + key, Sink: sink, Auth: b.server.Key + ":" + b.server.Secret,
		Options: map[string]string{"endpoint": b.server.Endpoint},
	}
}

func (b *bucket) put(t *testing.T, contents map[string]string) {
	t.Helper()
	c, _, err := b.open(t.Context(), b.endpoint("", false))
	if err != nil {
		t.Fatal(err)
	}
	var g errgroup.Group
	g.SetLimit(8)
	for key, text := range contents {
		g.Go(func() error {
			_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &b.name, Key: &key, Body: strings.NewReader(text)})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}

// read returns the content of a source, by split name.
func (b *bucket) read(ctx context.Context, key string) (map[string]string, error) {
	e := b.endpoint(key, false)
	splits, err := b.Splits(ctx, e)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, s := range splits {
		var text bytes.Buffer
		if err := b.Read(ctx, e, s, &text); err != nil {
			return nil, err
		}
		out[s.Name] = text.String()
	}
	return out, nil
}

func TestServer(t *testing.T) {
	isolateEnv(t)
	server := startServer(t)
	t.Run("names", func(t *testing.T) { testNames(t, newBucket(t, server, "names")) })
	t.Run("pages", func(t *testing.T) { testPages(t, newBucket(t, server, "pages")) })
	t.Run("tables", func(t *testing.T) { testTables(t, newBucket(t, server, "tables")) })
	t.Run("estimates", func(t *testing.T) { testEstimates(t, newBucket(t, server, "estimates")) })
	t.Run("private", func(t *testing.T) { testMutualTLS(t, newBucket(t, server, "private")) })
	t.Run("dialects", func(t *testing.T) { testDialects(t, newBucket(t, server, "dialects")) })
	t.Run("ranges", func(t *testing.T) { testRanges(t, newBucket(t, server, "ranges")) })
	t.Run("changes", func(t *testing.T) { testChanges(t, newBucket(t, server, "changes")) })
	t.Run("polled", func(t *testing.T) {
		b := newBucket(t, server, "polled")
		connectortest.Polled(t, b, b.endpoint("in/", false), func(name, text string) { b.put(t, map[string]string{"in/" + name: text}) })
	})
	t.Run("publish", func(t *testing.T) { testPublish(t, newBucket(t, server, "publish")) })
	t.Run("killed", func(t *testing.T) { testKilled(t, newBucket(t, server, "killed")) })
	t.Run("killed by column", func(t *testing.T) { testPartitions(t, newBucket(t, server, "partitions")) })
	t.Run("refused", func(t *testing.T) { testPermanentErrors(t, newBucket(t, server, "refused")) })
	t.Run("restart", func(t *testing.T) { testRestart(t, newBucket(t, server, "restart")) })
}

func testNames(t *testing.T, b *bucket) {
	contents := map[string]string{}
	for _, key := range []string{
		"day=1/a.csv", "day=1/b.csv", "day=2/a.csv", "day=2/sub/a.csv", "day=2/.hidden.csv", "day=2/_SUCCESS",
		"day=2/_temporary/a.csv", "other/a.csv", "sales[1].csv", "sales1.csv", "with space+plus%.csv",
	} {
		contents[key] = "text of " + key
	}
	b.put(t, contents)
	for uri, want := range map[string][]string{
		"day=1/a.csv":          {"day=1/a.csv"},
		"day=*/a.csv":          {"day=1/a.csv", "day=2/a.csv"},
		"day=2/**/a.csv":       {"day=2/a.csv", "day=2/sub/a.csv"},
		"day=[2-9]/*.csv":      {"day=2/a.csv"},
		"day=?/.*":             {"day=2/.hidden.csv"},
		"day=2/":               {"day=2/a.csv", "day=2/sub/a.csv"},
		"with*":                {"with space+plus%.csv"},
		"sales[1].csv":         {"sales[1].csv"},
		"sales[12].csv":        {"sales1.csv"},
		"with space+plus%.csv": {"with space+plus%.csv"},
	} {
		got, err := b.read(t.Context(), uri)
		if err != nil {
			t.Errorf("%s: %v", uri, err)
			continue
		}
		if len(got) != len(want) {
			t.Errorf("%s has %d objects, want %v", uri, len(got), want)
		}
		for _, key := range want {
			if got[key] != contents[key] {
				t.Errorf("%s: content of %s = %q, want %q", uri, key, got[key], contents[key])
			}
		}
	}
	if os.Getenv(serverEnv) != "" { // versitygw cannot list such a key
		const key = "control/a\x01.csv"
		b.put(t, map[string]string{key: "text"})
		if got, err := b.read(t.Context(), "control/"); err != nil || got[key] != "text" {
			t.Errorf("read() = %q, %v; want the object %q", got, err, key)
		}
	}
}

func testTables(t *testing.T, b *bucket) {
	connectortest.Tables(t, func(files map[string]string) { b.put(t, files) }, func(path string) (int, error) {
		got, err := b.read(t.Context(), path)
		return len(got), err
	})
}

func testPages(t *testing.T, b *bucket) {
	contents := map[string]string{}
	for i := range 1100 { // a page holds 1,000 objects
		contents[fmt.Sprintf("many/%04d", i)] = ""
	}
	b.put(t, contents)
	splits, err := b.Splits(t.Context(), b.endpoint("many/", false))
	if err != nil {
		t.Fatal(err)
	}
	sorted := slices.IsSortedFunc(splits, func(a, b connector.Split) int { return strings.Compare(a.Name, b.Name) })
	if len(splits) != len(contents) || !sorted {
		t.Errorf("found %d of %d objects; sorted: %t", len(splits), len(contents), sorted)
	}
}

// random returns pseudo-random data, so that no range can be mistaken for another.
func random(size int) string {
	b := make([]byte, size)
	source := rand.NewChaCha8([32]byte{})
	if _, err := source.Read(b); err != nil {
		panic(err) // ChaCha8.Read never fails
	}
	return string(b)
}

func testRanges(t *testing.T, b *bucket) {
	text := random(6*chunkSize + 12345)
	b.put(t, map[string]string{"large": text})
	e := b.endpoint("large", false)
	splits, err := b.Splits(t.Context(), e)
	if err != nil || len(splits) != 1 || splits[0].Size != int64(len(text)) {
		t.Fatalf("Splits() = %+v, %v; want one split of %d bytes", splits, err, len(text))
	}
	size := int64(len(text))
	for _, r := range [][2]int64{{0, size}, {0, -1}, {size - 8, 8}, {size - 8, -1}, {1, size - 1}, {chunkSize - 1, 2}, {5, 3 * chunkSize}, {7, 0}} {
		var got bytes.Buffer
		if err := b.ReadRange(t.Context(), e, splits[0], r[0], r[1], &got); err != nil {
			t.Errorf("ReadRange(%v): %v", r, err)
			continue
		}
		end := r[0] + r[1]
		if r[1] < 0 {
			end = size
		}
		if got.String() != text[r[0]:end] {
			t.Errorf("%v: got %d bytes with the wrong content", r, got.Len())
		}
	}
	if err := b.ReadRange(t.Context(), e, splits[0], size-1, 2, &bytes.Buffer{}); err == nil {
		t.Error("reading a range past the end succeeded")
	}
}

func testChanges(t *testing.T, b *bucket) {
	b.put(t, map[string]string{"a": "before"})
	e := b.endpoint("a", false)
	splits, err := b.Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	b.put(t, map[string]string{"a": "behind"})
	var got bytes.Buffer
	err = b.Read(t.Context(), e, splits[0], &got)
	if err == nil || !strings.Contains(err.Error(), "changed") || got.Len() > 0 {
		t.Errorf(`Read() = %q, %v; want no data and a "changed" error`, got.String(), err)
	}
}

func testPublish(t *testing.T, b *bucket) {
	small, large := "a,b\n1,2\n", random(3*partSize+5)
	for name, parts := range map[string][]string{"small": {small, "3,4\n"}, "none": {}, "large": {small, large[:partSize+1], large[partSize+1:]}} {
		t.Run(name, func(t *testing.T) {
			e := b.endpoint("out/"+name, true)
			publish := func(id string, parts ...string) {
				t.Helper()
				p := connector.Publication{ID: id}
				for _, text := range parts {
					p.Parts = append(p.Parts, connectortest.Part(t, text, 1))
				}
				if err := b.Publish(t.Context(), e, p); err != nil {
					t.Fatal(err)
				}
			}
			wantContent := func(want string) {
				t.Helper()
				got, err := b.read(t.Context(), "out/"+name)
				if err != nil || got["out/"+name] != want {
					t.Errorf("got %d bytes, want %d; error: %v", len(got["out/"+name]), len(want), err)
				}
			}
			publish("run-1", parts...)
			wantContent(strings.Join(parts, ""))
			publish("run-2", "newer")
			wantContent("newer")
			publish("run-1", parts...) // a late retry of an old publication
			wantContent("newer")
		})
	}
}

// A publisher may be killed at any time. Readers always see a complete old or new object, and eventually the new
// object.
func testKilled(t *testing.T, b *bucket) {
	text := random(2*partSize + 1)
	newPublication := func(i int) connector.Publication {
		return connector.Publication{ID: fmt.Sprint("run-", i), Parts: []connector.Part{connectortest.Part(t, fmt.Sprint(i, text), 1)}}
	}
	connectortest.Killed(t, b.endpoint("out", true), 8, newPublication, func(i int, done bool) {
		got, err := b.read(t.Context(), "out")
		for err != nil && strings.Contains(err.Error(), "changed") { // by the killed publisher's last request
			got, err = b.read(t.Context(), "out")
		}
		if err != nil {
			t.Fatal(err)
		}
		if got["out"] != fmt.Sprint(i, text) && (done || got["out"] != fmt.Sprint(i-1, text)) {
			t.Fatalf("publication %d: got %d bytes (done=%t), want a complete old or new object", i, len(got["out"]), done)
		}
	})
}

// If a sink's URI references a column, it writes several objects. Whenever the publisher is killed, each object is a
// complete old or new version. Eventually all objects are new.
func testPartitions(t *testing.T, b *bucket) {
	text := random(partSize + 1)
	want := func(i int) map[string]string {
		out := map[string]string{"out/shop=A%2FB/a.csv": fmt.Sprint(i, text)}
		for shop := range 20 {
			out[fmt.Sprintf("out/shop=%d/a.csv", shop)] = fmt.Sprint(i, " ", shop)
		}
		return out
	}
	newPublication := func(i int) connector.Publication {
		var chunks [][2]string
		for key, text := range want(i) {
			half := len(text) / 2
			chunks = append(chunks, [2]string{b.name + "/" + key, text[:half]}, [2]string{b.name + "/" + key, text[half:]})
		}
		return connector.Publication{ID: fmt.Sprint("run-", i), Parts: []connector.Part{connectortest.Archive(t, chunks...)}}
	}
	connectortest.Killed(t, b.endpoint("out/shop={shop}/a.csv", true), 8, newPublication, func(i int, done bool) {
		got, err := b.read(t.Context(), "out/shop=*/a.csv")
		for err != nil && strings.Contains(err.Error(), "changed") { // by the killed publisher's last requests
			got, err = b.read(t.Context(), "out/shop=*/a.csv")
		}
		if err != nil && (i > 0 || done) {
			t.Fatal(err)
		}
		for key, text := range want(i) {
			if got[key] != text && (done || got[key] != want(i - 1)[key]) {
				t.Fatalf("publication %d: %s has %d bytes (done=%t), want a complete old or new object", i, key, len(got[key]), done)
			}
		}
	})
}

func testPermanentErrors(t *testing.T, b *bucket) {
	b.put(t, map[string]string{"a": "text"})
	for name, tt := range map[string]struct {
		change func(*connector.Endpoint)
		want   string
	}{
		"wrong secret":   {func(e *connector.Endpoint) { e.Auth = b.server.Key + ":planted-secret" }, ""},
		"other key":      {func(e *connector.Endpoint) { e.Auth = "nobody:planted-secret" }, ""},
		"no bucket":      {func(e *connector.Endpoint) { e.URI = "s3://missing/" }, "NoSuchBucket"},
		"no object":      {func(e *connector.Endpoint) { e.URI += "b" }, "s3://refused/ab"},
		"none matches":   {func(e *connector.Endpoint) { e.URI = "s3://refused/x*" }, "no object matches"},
		"no credentials": {func(e *connector.Endpoint) { e.Auth = "" }, "no credentials"},
		"a bad secret":   {func(e *connector.Endpoint) { e.Auth = `{"SecretAccessKey":"planted-secret"` }, "invalid format"},
		"a bad secret2":  {func(e *connector.Endpoint) { e.Auth = `planted-secret` }, "invalid format"},
	} {
		t.Run(name, func(t *testing.T) {
			e := b.endpoint("a", false)
			tt.change(&e)
			_, err := b.Splits(t.Context(), e)
			wantPermanent(t, err, tt.want)
		})
	}
	e := b.endpoint("a", true)
	e.URI = "s3://missing/a"
	wantPermanent(t, b.Publish(t.Context(), e, connector.Publication{ID: "1"}), "NoSuchBucket")
}

// wantPermanent fails the test unless err is a permanent error that contains want and has a hint. The error must not
// leak a secret; the secrets in these tests contain the word "planted".
func wantPermanent(t *testing.T, err error, want string) {
	t.Helper()
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || !e.Permanent || e.Hint == "" || !strings.Contains(err.Error(), want) || strings.Contains(err.Error()+e.Hint, "planted") {
		t.Errorf("error = %v (%#v), want a permanent error that contains %q and no secret", err, err, want)
	}
}

func testRestart(t *testing.T, b *bucket) {
	text := random(4 * chunkSize)
	b.put(t, map[string]string{"a": text})
	e := b.endpoint("a", false)
	splits, err := b.Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	restarted := false
	err = b.Read(t.Context(), e, splits[0], writerFunc(func(p []byte) (int, error) {
		if !restarted {
			restarted = true
			b.server.Stop(t)
			b.server.Restart(t)
		}
		return got.Write(p)
	}))
	if err != nil || got.String() != text {
		t.Errorf("got %d bytes, want %d; error: %v", got.Len(), len(text), err)
	}
}

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }
