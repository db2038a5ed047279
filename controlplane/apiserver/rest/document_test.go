package rest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/protocol"
)

func openAPI(t *testing.T) *openapi3.T {
	t.Helper()
	doc, err := openapi3.NewLoader().LoadFromData(v1.OpenAPI())
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

// The document is valid according to OpenAPI 3.0.
func TestDocumentIsOpenAPI(t *testing.T) {
	doc := openAPI(t)
	if err := doc.Validate(t.Context(), openapi3.EnableSchemaPatternValidation(), openapi3.EnableSchemaDefaultsValidation(), openapi3.EnableExamplesValidation()); err != nil {
		t.Fatal(err)
	}
}

// Every mapped route is documented, and every documented route is mapped.
func TestDocumentDescribesEveryPath(t *testing.T) {
	routes, err := protocol.Routes("../../..")
	if err != nil {
		t.Fatal(err)
	}
	mapped := map[string]bool{"PUT " + UploadPath: true, "PUT " + RestorePath: true, "POST " + PushPath: true}
	for _, r := range routes {
		method, path := r.HTTP()
		mapped[method+" "+strings.NewReplacer("=**", "", "{herd.name}", "{name}").Replace(path)] = true
	}
	doc := openAPI(t)
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			name := method + " " + path
			if !mapped[name] {
				t.Errorf("%s is documented but not mapped", name)
			}
			delete(mapped, name)
			for _, p := range regexp.MustCompile(`\{([^}]+)\}`).FindAllStringSubmatch(path, -1) {
				if op.Parameters.GetByInAndName("path", p[1]) == nil {
					t.Errorf("%s: parameter %s is not documented", name, p[1])
				}
			}
		}
	}
	for name := range mapped {
		t.Errorf("%s is mapped but not documented", name)
	}
	used := map[string]bool{}
	for _, tag := range doc.Tags {
		used[tag.Name] = true
	}
	for _, internal := range []string{"AgentService", "BootstrapService", "JoinService"} {
		if used[internal] {
			t.Errorf("%s is only for nodes and must not be documented", internal)
		}
	}
}

// The document lists every error kind.
func TestDocumentNamesEveryKind(t *testing.T) {
	documented := openAPI(t).Components.Schemas["Error"].Value.Properties["kind"].Value.Enum
	for k := errs.Internal; ; k++ {
		if _, ok := errs.ParseKind(k.String()); !ok {
			break
		}
		found := false
		for _, s := range documented {
			found = found || s == k.String()
		}
		if !found {
			t.Errorf("error kind %s is missing from the document", k)
		}
	}
}

// Every error that this package returns has a documented response in each operation that can return it. The body
// matches the schema and has no additional fields.
func TestDocumentDescribesErrors(t *testing.T) {
	type errorCase struct {
		answer   func(http.ResponseWriter, *http.Request)
		withBody bool // only requests with a body can get this error
	}
	g, _ := serve(t, &fake{}, DefaultLimits())
	cases := map[string]errorCase{
		"too large":  {func(w http.ResponseWriter, r *http.Request) { g.rejectBody(w, r, 0, errLarge) }, true},
		"too slow":   {func(w http.ResponseWriter, r *http.Request) { g.rejectBody(w, r, 0, errSlow) }, true},
		"other type": {func(w http.ResponseWriter, r *http.Request) { g.readJSON(w, r) }, true},
		"other form": {func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Accept", "image/png")
			g.ServeHTTP(w, r)
		}, false},
	}
	for k := errs.Internal; ; k++ {
		if _, ok := errs.ParseKind(k.String()); !ok {
			break
		}
		err := errs.E(k, "op", "why").WithField("field").WithHint("hint").At("body:1:2")
		cases[k.String()] = errorCase{func(w http.ResponseWriter, _ *http.Request) {
			WriteError(w, apiclient.FromStatus("op", apiclient.Status(err, &v1.LeaderHint{Node: "n1", Addresses: []string{"a:1"}})))
		}, false}
	}
	doc := openAPI(t)
	for name, e := range cases {
		server := httptest.NewServer(http.HandlerFunc(e.answer))
		defer server.Close()
		resp := get(t, server.URL)
		var body map[string]any
		if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for path, item := range doc.Paths.Map() {
			for method, op := range item.Operations() {
				if e.withBody && op.RequestBody == nil {
					continue
				}
				documented := op.Responses.Status(resp.StatusCode)
				if documented == nil && resp.StatusCode >= http.StatusInternalServerError {
					documented = op.Responses.Default()
				}
				if documented == nil {
					t.Errorf("%s %s can return %d (%s), which is not documented", method, path, resp.StatusCode, name)
					continue
				}
				schema := documented.Value.Content.Get(jsonType).Schema.Value
				if err := schema.VisitJSON(body); err != nil {
					t.Errorf("%s %s, %s: %v\n%v", method, path, name, err, body)
				}
				for field := range body {
					if schema.Properties[field] == nil {
						t.Errorf("%s %s, %s: field %s is not documented", method, path, name, field)
					}
				}
			}
		}
	}
}
