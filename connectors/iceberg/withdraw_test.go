package iceberg

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/iceberg-go"
	icetable "github.com/apache/iceberg-go/table"
	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/runink/runink/sdk/connector"
)

// namingCatalog is a REST catalog that is strict about the names of its tables, which are in a local directory.
type namingCatalog struct {
	url, dir string
	// intercept returns a status with which to answer a request, or 0 to serve it.
	intercept func(r *http.Request) int

	mu     sync.Mutex
	tables map[string]icetable.Metadata
}

func startNamingCatalog(t *testing.T, intercept func(*namingCatalog, *http.Request) int) *namingCatalog {
	c := &namingCatalog{dir: t.TempDir(), tables: map[string]icetable.Metadata{}}
	c.intercept = func(r *http.Request) int { return intercept(c, r) }
	server := httptest.NewUnstartedServer(c)
	c.url = "http://" + server.Listener.Addr().String()
	server.Start()
	t.Cleanup(server.Close)
	return c
}

func (c *namingCatalog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if status := c.intercept(r); status != 0 {
		w.WriteHeader(status)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var request struct {
		Name                            string
		Identifier, Source, Destination struct{ Name string }
		Schema                          *iceberg.Schema
		Properties                      iceberg.Properties
		Updates                         icetable.Updates
	}
	if r.Method == http.MethodPost {
		must(0, json.NewDecoder(r.Body).Decode(&request))
	}
	name := path.Base(r.URL.Path)
	switch {
	case !strings.Contains(r.URL.Path, "/tables"):
	case name == "tables":
		name = request.Name
		c.tables[name] = must(icetable.NewMetadata(request.Schema, nil, icetable.UnsortedSortOrder, c.dir, request.Properties))
	case name == "rename":
		c.tables[request.Destination.Name] = c.tables[request.Source.Name]
		delete(c.tables, request.Source.Name)
	case c.tables[name] == nil:
		w.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodDelete:
		delete(c.tables, name)
	case r.Method == http.MethodGet:
	case request.Identifier.Name != name:
		w.WriteHeader(http.StatusBadRequest)
	default:
		c.tables[name] = must(icetable.UpdateTableMetadata(c.tables[name], request.Updates, ""))
	}
	must(0, json.NewEncoder(w).Encode(object{"metadata": c.tables[name]}))
}

func (c *namingCatalog) names() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Keys(c.tables)), " ")
}

const awkwardName = "a%20b"

func (c *namingCatalog) writer(t *testing.T, options ...string) *fixture {
	f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://shop." + awkwardName, Auth: "key:secret"}}
	return f.writer(append(options, "catalog="+c.url, "endpoint="+c.url, "region=us-east-1")...)
}

func TestCommitHasTheExactTableName(t *testing.T) {
	c := startNamingCatalog(t, func(_ *namingCatalog, r *http.Request) int {
		if r.Header.Get("Authorization") != "" && !hasValidSignature(r) {
			return http.StatusForbidden
		}
		return 0
	})
	c.writer(t).write(items + "; 1 a")
	c.writer(t, "sigv4=glue").write(items + "; 2 b")
	c.writer(t).want("1 a; 2 b")
}

func hasValidSignature(r *http.Request) bool {
	body, got := must(io.ReadAll(r.Body)), r.Header.Get("Authorization")
	r.Body = io.NopCloser(bytes.NewReader(body))
	signed := r.Clone(r.Context())
	maps.DeleteFunc(signed.Header, func(name string, _ []string) bool { return !strings.Contains(got, strings.ToLower(name)) })
	keys, at := aws.Credentials{AccessKeyID: "key", SecretAccessKey: "secret"}, must(time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date")))
	must(0, v4.NewSigner().SignHTTP(r.Context(), keys, signed, fmt.Sprintf("%x", sha256.Sum256(body)), "glue", "us-east-1", at))
	return signed.Header.Get("Authorization") == got
}

func TestAbortDropsOnlyItsOwnUnusedTable(t *testing.T) {
	write := func(f *fixture) { f.write(items + "; 2 b") }
	stage := func(f *fixture) { f.stage("other", items+"; 2 b") }
	for name, x := range map[string]struct {
		before, between, atRename func(other *fixture)
		request                   string // a part of the method and path of the requests that get status
		status                    int
		stays                     bool
		rows                      string
	}{
		"unused": {},
		"created by another run": {before: func(f *fixture) {
			must(0, f.client.catalog.create(f.Context(), must(f.client.define([]field{textField("name")}))))
		}, stays: true},
		"another run has staged files": {between: stage, stays: true},
		"another writer has committed": {between: write, stays: true, rows: "2 b"},
		"a commit after the check":     {atRename: write, stays: true, rows: "2 b"},
		"no privilege to rename":       {request: "/rename", status: http.StatusForbidden, stays: true},
		"no privilege to drop":         {request: "DELETE", status: http.StatusForbidden, stays: true},
		"the first abort fails":        {request: "DELETE", status: http.StatusServiceUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			act := func(c *namingCatalog, action func(*fixture)) {
				if action != nil {
					action(c.writer(t))
				}
			}
			var renamed, refused sync.Once
			c := startNamingCatalog(t, func(c *namingCatalog, r *http.Request) (status int) {
				if strings.HasSuffix(r.URL.Path, "/rename") {
					renamed.Do(func() { act(c, x.atRename) })
				}
				if strings.Contains(r.Method+r.URL.Path, x.request) {
					refused.Do(func() { status = x.status })
				}
				return status
			})
			f := c.writer(t, "evolve=true")
			act(c, x.before)
			f.stage("run", items+"; 1 a")
			act(c, x.between)
			err := new(tables).Abort(t.Context(), f.sink, "run")
			if err != nil && isTemporary(x.status) {
				err = new(tables).Abort(t.Context(), f.sink, "run")
			}
			f.check(err)
			if got := c.names(); got != map[bool]string{true: awkwardName}[x.stays] {
				t.Fatalf("the catalog has the tables %q", got)
			}
			if x.stays {
				f.want(x.rows)
			}
		})
	}
}
