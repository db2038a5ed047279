package lake

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

func TestURIs(t *testing.T) {
	for uri, want := range map[string]string{
		"delta://a/b/": "file /pipeline/a/b", "delta:///a%3A": "file /a%3A", "delta://file://a": "file /pipeline/a",
		"iceberg://s3://shop/a/": "s3://shop a", "delta://": "", "delta://gs://shop/a": "", "delta://s3://k:s@shop/a": "",
	} {
		facts, err := Plan(t.Context(), connector.Endpoint{URI: uri, Dir: "/pipeline", Options: map[string]string{"endpoint": "http://127.0.0.1:9000", "region": "r"}})
		if got := strings.TrimSpace(facts.Namespace + " " + facts.Name); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q and error %v, want %q", uri, got, err, want)
		}
	}
}

func TestLocalFiles(t *testing.T) {
	s, ctx, dir := NewStore(nil, ""), t.Context(), "file://"+t.TempDir()+"/a/b"
	content := func(text string) *io.SectionReader {
		return io.NewSectionReader(strings.NewReader(text), 0, int64(len(text)))
	}
	if err := errors.Join(s.Create(ctx, dir+"/f", content("one")), s.Write(ctx, dir+"/f", content("two")), s.Remove(ctx, dir+"/missing")); err != nil {
		t.Fatal(err)
	}
	if err := s.Create(ctx, dir+"/f", content("three")); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating a file twice: error = %v", err)
	}
	if got, err := s.ReadFile(ctx, dir+"/f"); err != nil || string(got) != "two" {
		t.Errorf("content = %q, error = %v", got, err)
	}
	if got, err := s.List(ctx, dir, ""); err != nil || len(got) != 1 {
		t.Errorf("files = %v, error = %v", got, err)
	}
	t.Setenv(connector.EgressEnv, "3")
	if _, err := s.Size(ctx, dir+"/f"); err == nil {
		t.Error("a slice read a local file")
	}
}
