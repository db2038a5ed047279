package bucket

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/servers"
)

func start(t *testing.T) (*Bucket, *servers.S3) {
	t.Helper()
	server := servers.StartS3(t)
	server.Bucket(t, "blobs")
	location, err := ParseLocation("s3://blobs/a/b/", server.Endpoint, "", "")
	if err != nil {
		t.Fatal(err)
	}
	b := &Bucket{Location: location, Keys: Keys{server.Key, server.Secret}, Client: &Client{}, MaxPut: 1 << 20}
	if err := b.Probe(t.Context()); err != nil {
		t.Fatal(err)
	}
	return b, server
}

func objectOf(data []byte) Object {
	return Object{Name: hashOf(data), Size: int64(len(data)), SHA256: hashOf(data)}
}

func TestOnlyTheRightContentIsStored(t *testing.T) {
	b, server := start(t)
	b.Endpoint = server.Proxy(t, "127.0.0.1", servers.ObjectLock)
	if err := b.Probe(t.Context()); err != nil {
		t.Fatal(err)
	}
	for name, size := range map[string]int{"one request": 1000, "in parts": 2*minPart + 1} {
		t.Run(name, func(t *testing.T) {
			data := bytes.Repeat([]byte("0123456"), size)[:size]
			o := objectOf(data)
			if err := b.Put(t.Context(), o, bytes.NewReader(make([]byte, size))); !errors.Is(err, errs.Corrupt) {
				t.Errorf("Put with wrong content = %v, want Corrupt", err)
			}
			if err := b.Put(t.Context(), o, bytes.NewReader(data[1:])); !errors.Is(err, errs.Invalid) {
				t.Errorf("Put with short content = %v, want Invalid", err)
			}
			if _, err := b.Head(t.Context(), o.Name); !errors.Is(err, errs.NotFound) {
				t.Fatalf("Head after rejected uploads = %v, want NotFound", err)
			}
			if err := b.Put(t.Context(), o, bytes.NewReader(data)); err != nil {
				t.Fatal(err)
			}
			for _, offset := range []int{0, 7, size} {
				r, totalSize, err := b.Get(t.Context(), o.Name, int64(offset))
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(r)
				if err := errors.Join(err, r.Close()); err != nil || totalSize != o.Size || !bytes.Equal(got, data[offset:]) {
					t.Errorf("Get from offset %d = %d bytes, total size %d, %v; want the rest of the %d bytes", offset, len(got), totalSize, err, o.Size)
				}
			}
			if _, _, err := b.Get(t.Context(), o.Name, o.Size+1); !errors.Is(err, errs.Invalid) {
				t.Errorf("Get beyond the end = %v, want Invalid", err)
			}
		})
	}
}

func TestSignedRequestAllowsOneOperation(t *testing.T) {
	b, _ := start(t)
	o := objectOf([]byte("rows"))
	put, err := b.SignPut(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(fmt.Sprint(put), b.Keys.Secret) {
		t.Error("the request contains the secret key")
	}
	var node Client
	if err := node.Put(t.Context(), put, strings.NewReader("rows"), 4); err != nil {
		t.Fatal(err)
	}
	if err := node.Put(t.Context(), put, strings.NewReader("cows"), 4); !errors.Is(err, errs.Corrupt) {
		t.Errorf("Put with wrong content = %v, want Corrupt", err)
	}
	if _, _, err := node.Get(t.Context(), put, 0); err == nil {
		t.Error("a signed PUT was accepted for a GET")
	}
	put.URL += "2"
	if err := node.Put(t.Context(), put, strings.NewReader("rows"), 4); err == nil {
		t.Error("a signed PUT was accepted for another object")
	}
}

func TestListPagination(t *testing.T) {
	b, server := start(t)
	for i := range 1000 {
		if err := os.WriteFile(server.File(b.URI(fmt.Sprintf("%04d", i))), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	names, more, err := b.List(t.Context(), "")
	if err != nil || !more || len(names) != 1000 {
		t.Fatalf("first page = %d names, more = %t, %v; want 1000 names and more", len(names), more, err)
	}
	if names, more, err = b.List(t.Context(), names[999]); err != nil || more || len(names) != 1 || names[0] != markerName {
		t.Errorf("second page = %q, more = %t, %v; want only the marker", names, more, err)
	}
}

func TestErrorsHaveHints(t *testing.T) {
	good, server := start(t)
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	uploads := 0
	acceptsAnyContent := server.Proxy(t, "127.0.0.1", func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut {
			uploads++
		}
		return r.Method == http.MethodPut && uploads == 2
	})
	for _, c := range []struct {
		change        func(*Bucket)
		kind          errs.Kind
		message, hint string
	}{
		{func(b *Bucket) { b.Keys.Secret = "wrong" }, errs.Unavailable, "rejected the credentials", "--credentials"},
		{func(b *Bucket) { b.Name = "other" }, errs.Unavailable, "the bucket was not found", "--endpoint"},
		{func(b *Bucket) { b.Region = "elsewhere" }, errs.Unavailable, "the bucket was not found", "--region"},
		{func(b *Bucket) { b.Endpoint = server.Proxy(t, "127.0.0.1", servers.DiskFull) }, errs.Exhausted, "the store is full", "free up space"},
		{func(b *Bucket) { b.Endpoint = untrusted.URL }, errs.Unavailable, "certificate", "--ca"},
		{func(b *Bucket) { b.Endpoint = acceptsAnyContent }, errs.Invalid, "does not match the signed SHA-256", "another server"},
		{func(*Bucket) { server.Stop(t) }, errs.Unavailable, "is not responding", "that the store is running"},
	} {
		b := *good
		c.change(&b)
		if err := b.Probe(t.Context()); !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.message) || !strings.Contains(errs.HintOf(err), c.hint) {
			t.Errorf("want %q, got %v: %s", c.message, err, errs.HintOf(err))
		}
	}
}

func TestParseLocation(t *testing.T) {
	for _, c := range []struct{ uri, endpoint, region, ca, want string }{
		{"s3://data/prod", "", "eu-central-1", "", "https://data.s3.eu-central-1.amazonaws.com/prod/x"},
		{"s3://my.data/prod/", "", "eu-central-1", "", "https://s3.eu-central-1.amazonaws.com/my.data/prod/x"},
		{"s3://data/a/b", "http://store:9000/", "", "", "http://store:9000/data/a/b/x"},
		{"s3://data/prod", "", "", "", "region"},
		{"data/prod", "http://store", "", "", "uri"},
		{"s3://data/../prod", "http://store", "", "", "uri"},
		{"s3://key:secret@data/prod", "http://store", "", "", "uri"},
		{"s3://data/prod", "store:9000", "", "", "endpoint"},
		{"s3://data/prod", "https://key:secret@store", "", "", "endpoint"},
		{"s3://data/prod", "http://store", "", "PEM", "ca"},
		{"s3://data/prod", "https://store", "", "not PEM", "ca"},
	} {
		l, err := ParseLocation(c.uri, c.endpoint, c.region, c.ca)
		got := l.url("x")
		if e, ok := errors.AsType[*errs.Error](err); ok && !strings.Contains(e.Error(), "secret") {
			got = e.Field
		}
		if got != c.want {
			t.Errorf("%+v: URL or error field = %s (%v), want %s", c, got, err, c.want)
		}
	}
}
