package iceberg

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog/rest"
	icetable "github.com/apache/iceberg-go/table"
	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/servers"
)

// mockCatalog is a REST catalog with the table shop.t. Its S3 server accepts only the newest session token.
type mockCatalog struct {
	url, s3 string
	keys    *servers.S3

	mu       sync.Mutex
	metadata icetable.Metadata
	config   string                     // the response to /v1/config
	grant    func(a *access)            // completes the response to a request for the table
	denies   func(r *http.Request) bool // may be nil
	onUpload func(r *http.Request)      // may be nil
	session  int
}

func startMockCatalog(t *testing.T) *mockCatalog {
	c := &mockCatalog{keys: servers.StartS3(t), config: "{}", grant: func(*access) {}}
	c.keys.Bucket(t, "lake")
	c.s3 = c.keys.Proxy(t, "127.0.0.1", func(w http.ResponseWriter, r *http.Request) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		if r.Method == http.MethodPut && c.onUpload != nil {
			c.onUpload(r)
			w.WriteHeader(http.StatusForbidden)
			return true
		}
		switch token := r.Header.Get("X-Amz-Security-Token"); token {
		case "":
		case fmt.Sprint(c.session): // The server behind the proxy has no sessions.
			r.Header.Del("X-Amz-Security-Token")
			keys := aws.Credentials{AccessKeyID: c.keys.Key, SecretAccessKey: c.keys.Secret}
			signer := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
			must(0, signer.SignHTTP(r.Context(), keys, r, r.Header.Get("X-Amz-Content-Sha256"), "s3", "us-east-1", time.Now()))
		default:
			http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
			return true
		}
		return false
	})
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	c.url = server.URL

	// A client that ignored the catalog's endpoint would get no further than this server.
	wrong := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
	t.Cleanup(wrong.Close)
	t.Setenv("AWS_ENDPOINT_URL", wrong.URL)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "credentials"))
	return c
}

func (c *mockCatalog) locked(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *mockCatalog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var request struct {
		Schema     *iceberg.Schema
		Properties iceberg.Properties
		Updates    icetable.Updates
	}
	if r.Method == http.MethodPost {
		must(0, json.Unmarshal(must(io.ReadAll(r.Body)), &request))
	}
	switch {
	case c.denies != nil && c.denies(r):
		w.WriteHeader(http.StatusForbidden)
		return
	case r.URL.Path == "/v1/config":
		fmt.Fprint(w, c.config)
		return
	case request.Schema != nil:
		c.metadata = must(icetable.NewMetadata(request.Schema, nil, icetable.UnsortedSortOrder, "s3://lake/t", request.Properties))
	case request.Updates != nil:
		c.metadata = must(icetable.UpdateTableMetadata(c.metadata, request.Updates, ""))
	case c.metadata == nil && strings.HasSuffix(r.URL.Path, "/tables/t"):
		w.WriteHeader(http.StatusNotFound)
		return
	}
	a := access{Config: iceberg.Properties{}}
	c.grant(&a)
	must(0, json.NewEncoder(w).Encode(object{"metadata": c.metadata, "config": a.Config, "storage-credentials": a.Credentials}))
}

func (c *mockCatalog) vended() iceberg.Properties {
	return iceberg.Properties{
		"s3.endpoint": c.s3, "s3.access-key-id": c.keys.Key, "s3.secret-access-key": c.keys.Secret, "s3.session-token": fmt.Sprint(c.session),
		"s3.session-token-expires-at-ms": fmt.Sprint(time.Now().Add(time.Hour).UnixMilli()),
	}
}

func (c *mockCatalog) writer(t *testing.T, secret string, options ...string) *fixture {
	f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://shop.t", Auth: secret}}
	return f.writer(append(options, "catalog="+c.url)...)
}

func TestVendedCredentialsAreRenewed(t *testing.T) {
	c := startMockCatalog(t)
	for _, grant := range []func(*access){
		func(a *access) { a.Config = c.vended() },
		func(a *access) {
			wrong := iceberg.Properties{"s3.access-key-id": "wrong", "s3.secret-access-key": "wrong"}
			a.Config = wrong
			a.Credentials = []rest.StorageCredential{{Prefix: "s3://", Config: wrong}, {Prefix: "s3://lake/t/", Config: c.vended()}, {Prefix: "s3://lake/t/other", Config: wrong}}
		},
	} {
		expire := func() { c.locked(func() { c.session++ }) }
		c.locked(func() { c.grant, c.metadata, c.session = grant, nil, 1 })
		f := c.writer(t, "", "mode=upsert", "key=id")
		f.write(items + "; 1 a; 2 a")
		expire()
		f.write(items + "; 1 b")

		// A task reads a file that another process has listed.
		split, reader := must(f.splits())[0], &tables{}
		for range 2 {
			f.check(reader.Read(t.Context(), f.endpoint(), split, io.Discard))
			expire()
		}
		f.want("1 b; 2 a")
	}
}

func TestSettingsOfCatalog(t *testing.T) {
	c := startMockCatalog(t)
	own := c.keys.Key + ":" + c.keys.Secret
	vends := func(settings ...string) func(*access) {
		return func(a *access) {
			a.Config = c.vended()
			for _, s := range settings {
				name, value, _ := strings.Cut(s, "=")
				a.Config[name] = value
			}
		}
	}
	signs := vends("s3.access-key-id=", "s3.remote-signing-enabled=true")
	asksForKeys := func(r *http.Request) bool {
		return strings.Contains(r.URL.Path, "/tables") && r.Header.Get("X-Iceberg-Access-Delegation") != ""
	}
	unsigned := func(r *http.Request) bool {
		return !strings.Contains(r.Header.Get("Authorization"), "/us-east-1/glue/aws4_request")
	}
	for name, x := range map[string]struct {
		config, secret, options string
		grant                   func(*access)
		denies                  func(*http.Request) bool
		want                    string
	}{
		"own keys first":          {secret: own, options: "endpoint=" + c.s3, grant: vends("s3.secret-access-key=wrong"), denies: asksForKeys},
		"no privilege for keys":   {grant: vends(), denies: asksForKeys},
		"remote signing":          {grant: signs, want: "remote signing"},
		"signing is not needed":   {secret: own, options: "endpoint=" + c.s3, grant: signs},
		"customer keys":           {grant: vends("s3.sse.type=custom"), want: "s3.sse.type=custom"},
		"planning on the server":  {grant: vends("scan-planning-mode=server"), want: "scan-planning-mode"},
		"SigV4":                   {secret: own, options: "sigv4=glue region=us-east-1 endpoint=" + c.s3, denies: unsigned, grant: vends()},
		"SigV4 is not configured": {config: `{"overrides":{"rest.sigv4-enabled":"true"}}`, grant: vends(), want: "requires SigV4"},
		"only some snapshots":     {config: `{"overrides":{"snapshot-loading-mode":"refs"}}`, grant: vends(), want: "snapshot-loading-mode"},
		"a default for snapshots": {config: `{"defaults":{"snapshot-loading-mode":"refs"}}`, grant: vends()},
		"a catalog for reading":   {config: `{"endpoints":["GET /v1/{prefix}/namespaces/{namespace}/tables/{table}"]}`, grant: vends(), want: "POST"},
		"the table has its token": {grant: vends("token=own"), denies: func(r *http.Request) bool {
			return r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/t") && r.Header.Get("Authorization") != "Bearer own"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c.locked(func() { c.metadata, c.config, c.grant, c.denies = nil, cmp.Or(x.config, "{}"), x.grant, x.denies })
			f := c.writer(t, x.secret, strings.Fields(x.options)...)
			if err := f.publish(f.publication(items + "; 1 a")); x.want != "" {
				f.refused(err, x.want)
			} else {
				f.check(err)
			}
		})
	}

	var encryption string
	c.locked(func() {
		c.config, c.denies, c.grant = "{}", nil, vends("s3.sse.type=kms", "s3.sse.key=lake")
		c.onUpload = func(r *http.Request) {
			encryption = r.Header.Get("X-Amz-Server-Side-Encryption") + " " + r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")
		}
	})
	f := c.writer(t, "")
	f.refused(f.publish(f.publication(items+"; 1 a")), "write s3://")
	c.locked(func() {
		if encryption != "aws:kms lake" {
			t.Errorf("the upload has the encryption %q", encryption)
		}
	})
}

func TestLongDefaultsStayExact(t *testing.T) {
	const exact = "9007199254740993"
	f := newTable(t, "format_version=3", "evolve=true")
	f.write("id:long n:long")
	f.edit(func(t *table, m object) {
		t.fields()[1].WriteDefault = new(json.RawMessage(exact))
		m["schemas"] = t.Schemas
	})
	f.write("id:long; 1")
	f.write("id:long more:int; 2 3")
	f.want("1 " + exact + " -; 2 " + exact + " 3")
	last := f.load()
	if request := must(json.Marshal(must((&update{schema: &last.Schemas[1]}).actions(last)))); !strings.Contains(string(request), exact) {
		t.Errorf("a catalog would receive %s", request)
	}
}
