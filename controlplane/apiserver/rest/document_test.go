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

// TestDocumentIsOpenAPI: the document holds what OpenAPI 3.0 asks of one.
func TestDocumentIsOpenAPI(t *testing.T) {
	doc := openAPI(t)
	if err := doc.Validate(t.Context(), openapi3.EnableSchemaPatternValidation(), openapi3.EnableSchemaDefaultsValidation(), openapi3.EnableExamplesValidation()); err != nil {
		t.Fatal(err)
	}
}

// TestDocumentDescribesEveryPath: what is mapped is described, and what is described is
// mapped.
func TestDocumentDescribesEveryPath(t *testing.T) {
	routes, err := protocol.Routes("../../..")
	if err != nil {
		t.Fatal(err)
	}
	mapped := map[string]bool{"PUT " + UploadPath: true, "PUT " + RestorePath: true}
	for _, r := range routes {
		method, path := r.HTTP()
		mapped[method+" "+strings.NewReplacer("=**", "", "{herd.name}", "{name}").Replace(path)] = true
	}
	doc := openAPI(t)
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			name := method + " " + path
			if !mapped[name] {
				t.Errorf("%s is described, and not mapped", name)
			}
			delete(mapped, name)
			for _, p := range regexp.MustCompile(`\{([^}]+)\}`).FindAllStringSubmatch(path, -1) {
				if op.Parameters.GetByInAndName("path", p[1]) == nil {
					t.Errorf("%s: parameter %s is not described", name, p[1])
				}
			}
		}
	}
	for name := range mapped {
		t.Errorf("%s is mapped, and not described", name)
	}
	used := map[string]bool{}
	for _, tag := range doc.Tags {
		used[tag.Name] = true
	}
	for _, internal := range []string{"AgentService", "BootstrapService", "JoinService"} {
		if used[internal] {
			t.Errorf("%s is of nodes only", internal)
		}
	}
}

// TestDocumentNamesEveryKind of error.
func TestDocumentNamesEveryKind(t *testing.T) {
	said := openAPI(t).Components.Schemas["Error"].Value.Properties["kind"].Value.Enum
	for k := errs.Internal; ; k++ {
		if _, ok := errs.ParseKind(k.String()); !ok {
			break
		}
		found := false
		for _, s := range said {
			found = found || s == k.String()
		}
		if !found {
			t.Errorf("%s is missing", k)
		}
	}
}

// TestDocumentDescribesErrors: each error that is given here has an answer of its own in every
// operation that can give it, and reads as that says, with no field beside.
func TestDocumentDescribesErrors(t *testing.T) {
	type given struct {
		answer   func(http.ResponseWriter, *http.Request)
		withBody bool // only to requests with a body
	}
	g, _ := serve(t, &fake{}, DefaultLimits())
	every := map[string]given{
		"too large":  {func(w http.ResponseWriter, r *http.Request) { g.refuse(w, r, 0, errLarge) }, true},
		"too slow":   {func(w http.ResponseWriter, r *http.Request) { g.refuse(w, r, 0, errSlow) }, true},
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
		every[k.String()] = given{func(w http.ResponseWriter, _ *http.Request) {
			WriteError(w, apiclient.FromStatus("op", apiclient.Status(err, &v1.LeaderHint{Node: "n1", Addresses: []string{"a:1"}})))
		}, false}
	}
	doc := openAPI(t)
	for name, e := range every {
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
				said := op.Responses.Status(resp.StatusCode)
				if said == nil && resp.StatusCode >= http.StatusInternalServerError {
					said = op.Responses.Default()
				}
				if said == nil {
					t.Errorf("%s %s answers %d (%s), and does not say so", method, path, resp.StatusCode, name)
					continue
				}
				schema := said.Value.Content.Get(jsonType).Schema.Value
				if err := schema.VisitJSON(body); err != nil {
					t.Errorf("%s %s, %s: %v\n%v", method, path, name, err, body)
				}
				for field := range body {
					if schema.Properties[field] == nil {
						t.Errorf("%s %s, %s: field %s is not described", method, path, name, field)
					}
				}
			}
		}
	}
}
