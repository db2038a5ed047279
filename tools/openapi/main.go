// Command openapi writes the OpenAPI document for the HTTP API. It converts the output of protoc-gen-openapiv2,
// generated from the .proto files and rest.yaml, to OpenAPI 3.0. It then adds what the generator cannot know:
// authentication, the error format, the stream formats, and the two paths that accept raw bytes.
//
// Usage: go run ./tools/openapi build/openapi/runink.swagger.json api/runink/v1/openapi.json
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi2"
	"github.com/getkin/kin-openapi/openapi2conv"
	"github.com/getkin/kin-openapi/openapi3"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "openapi:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("usage: openapi FROM TO")
	}
	data, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	var from openapi2.T
	if err := json.Unmarshal(data, &from); err != nil {
		return fmt.Errorf("read %s: %w", args[0], err)
	}
	doc, err := openapi2conv.ToV3(&from)
	if err != nil {
		return fmt.Errorf("convert %s: %w", args[0], err)
	}
	if err := complete(doc); err != nil {
		return err
	}
	out, err := json.MarshalIndent(doc, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(args[1], append(out, '\n'), 0o644)
}

const apiDescription = `The Runink control plane over HTTP/1.1 and JSON, served on the same port as gRPC.

Authenticate with an operator certificate, or send a herd's API key as a bearer token. Every
error is an Error object. A mutation may carry a request ID, in request_id or in the
Idempotency-Key header. A retry with the same ID has no effect and returns the original response.

As in protobuf's JSON mapping, 64-bit integers are strings and bytes are base64. Streams are
newline-delimited JSON: each line has a result, and the last line has an error if the stream fails.
With Accept: text/event-stream, streams are server-sent events, and the last is named "end" or "failed".`

func complete(doc *openapi3.T) error {
	doc.Info = &openapi3.Info{
		Title: "Runink", Version: "v1", Description: apiDescription,
		License: &openapi3.License{Name: "Apache-2.0", URL: "https://www.apache.org/licenses/LICENSE-2.0"},
	}
	doc.Servers = openapi3.Servers{{
		URL:         "https://{node}:7460",
		Description: "any control node",
		Variables:   map[string]*openapi3.ServerVariable{"node": {Default: "127.0.0.1"}},
	}}
	doc.Components.SecuritySchemes = openapi3.SecuritySchemes{
		"key": {Value: &openapi3.SecurityScheme{Type: "http", Scheme: "bearer", Description: "a herd's API key, rk_…"}},
	}
	// The empty requirement stands for a client certificate, which OpenAPI 3.0 cannot express.
	doc.Security = openapi3.SecurityRequirements{{}, {"key": {}}}
	doc.Components.Schemas["Error"] = errorSchema()
	doc.Components.Responses = sharedErrorResponses()
	if err := mergePaths(doc, "/v1/herds/{herd.name}", "/v1/herds/{name}", "herd.name", "name"); err != nil {
		return err
	}
	if err := addUploadPaths(doc); err != nil {
		return err
	}
	used := map[string]bool{}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			for _, t := range op.Tags {
				used[t] = true
			}
			if err := completeResponses(op); err != nil {
				return fmt.Errorf("%s %s: %w", method, path, err)
			}
			fixMapParameters(op)
			if idempotent(doc, op) {
				op.Parameters = append(op.Parameters, &openapi3.ParameterRef{Value: openapi3.NewHeaderParameter("Idempotency-Key").
					WithDescription("the request ID; makes the request safe to retry").
					WithSchema(openapi3.NewStringSchema().WithMinLength(8))})
			}
		}
	}
	titlesToDescriptions(doc)
	if err := prune(doc); err != nil {
		return err
	}
	doc.Tags = slices.DeleteFunc(doc.Tags, func(t *openapi3.Tag) bool { return !used[t.Name] })
	return nil
}

func stringSchema(description string) *openapi3.SchemaRef {
	s := openapi3.NewStringSchema()
	s.Description = description
	return s.NewRef()
}

func objectSchema(description string, properties openapi3.Schemas) *openapi3.SchemaRef {
	s := openapi3.NewObjectSchema()
	s.Description, s.Properties = description, properties
	return s.NewRef()
}

// refWithDescription returns a schema reference that has its own description. It wraps the reference in allOf,
// because OpenAPI 3.0 ignores the siblings of a $ref.
func refWithDescription(description string, ref *openapi3.SchemaRef) *openapi3.SchemaRef {
	return (&openapi3.Schema{Description: description, AllOf: openapi3.SchemaRefs{ref}}).NewRef()
}

// titlesToDescriptions moves property titles into the descriptions. The generator treats a comment without a full
// stop as a title.
func titlesToDescriptions(doc *openapi3.T) {
	seen := map[*openapi3.Schema]bool{}
	var walk func(*openapi3.SchemaRef)
	walk = func(ref *openapi3.SchemaRef) {
		if ref == nil || ref.Value == nil || seen[ref.Value] {
			return
		}
		s := ref.Value
		seen[s] = true
		if s.Title != "" {
			s.Description, s.Title = strings.TrimSpace(s.Title+"\n\n"+s.Description), ""
		}
		for _, p := range s.Properties {
			walk(p)
		}
		walk(s.Items)
		walk(s.AdditionalProperties.Schema)
	}
	for _, s := range doc.Components.Schemas {
		walk(s)
	}
	for _, item := range doc.Paths.Map() {
		for _, op := range item.Operations() {
			if op.RequestBody != nil {
				for _, m := range op.RequestBody.Value.Content {
					walk(m.Schema)
				}
			}
			for _, r := range op.Responses.Map() {
				for _, m := range r.Value.Content {
					walk(m.Schema)
				}
			}
		}
	}
}

// prune removes unreferenced schemas, such as query parameter enums, which are inlined.
func prune(doc *openapi3.T) error {
	for {
		data, err := json.Marshal(doc)
		if err != nil {
			return err
		}
		n := len(doc.Components.Schemas)
		maps.DeleteFunc(doc.Components.Schemas, func(name string, _ *openapi3.SchemaRef) bool {
			return !strings.Contains(string(data), `"#/components/schemas/`+name+`"`)
		})
		if len(doc.Components.Schemas) == n {
			return nil
		}
	}
}

func errorSchema() *openapi3.SchemaRef {
	kind := openapi3.NewStringSchema().WithEnum("internal", "invalid", "not_found", "exists", "conflict", "unauthenticated",
		"denied", "exhausted", "unavailable", "timeout", "corrupt", "unimplemented", "fenced")
	kind.Description = "the error category, which determines how the caller can respond"
	addresses := openapi3.NewArraySchema().WithItems(openapi3.NewStringSchema())
	addresses.Description = "the leader's API addresses, as host:port"
	leader := objectSchema("for unavailable errors: the leader, as far as the responding control node knows", openapi3.Schemas{
		"node": stringSchema("the leader's node name"), "addresses": addresses.NewRef(),
	})
	s := openapi3.NewObjectSchema()
	s.Description = "The operation that failed, the cause, and what to do next."
	s.Required = []string{"kind", "message"}
	s.Properties = openapi3.Schemas{
		"kind":    kind.NewRef(),
		"message": stringSchema("the operation that failed, and why"),
		"field":   stringSchema("the field, parameter or header that the error refers to"),
		"place":   stringSchema("the position in the request body, as body:LINE:COLUMN"),
		"hint":    stringSchema("the next step"),
		"leader":  leader,
	}
	return s.NewRef()
}

// mergePaths moves all operations from srcPath to dstPath. The paths must differ only in one parameter, which is
// renamed from srcParam to dstParam.
func mergePaths(doc *openapi3.T, srcPath, dstPath, srcParam, dstParam string) error {
	a, b := doc.Paths.Value(srcPath), doc.Paths.Value(dstPath)
	if a == nil || b == nil {
		return fmt.Errorf("path %s or %s not found", srcPath, dstPath)
	}
	for method, op := range a.Operations() {
		for _, p := range op.Parameters {
			if p.Value.Name == srcParam {
				p.Value.Name = dstParam
			}
		}
		b.SetOperation(method, op)
	}
	doc.Paths.Delete(srcPath)
	return nil
}

// addUploadPaths adds the paths implemented in controlplane/apiserver/rest/upload.go.
func addUploadPaths(doc *openapi3.T) error {
	bytes := openapi3.NewStringSchema().WithFormat("binary")
	intQueryParam := func(name, what string) *openapi3.ParameterRef {
		return &openapi3.ParameterRef{Value: openapi3.NewQueryParameter(name).WithDescription(what).WithSchema(openapi3.NewInt64Schema().WithMin(0))}
	}
	pathParam := func(name, what string) *openapi3.ParameterRef {
		return &openapi3.ParameterRef{Value: openapi3.NewPathParameter(name).WithDescription(what).WithSchema(openapi3.NewStringSchema())}
	}
	body := &openapi3.RequestBodyRef{Value: openapi3.NewRequestBody().WithRequired(true).
		WithContent(openapi3.NewContentWithSchema(bytes, []string{"application/octet-stream"}))}
	typed := func(description string, s *openapi3.Schema) *openapi3.SchemaRef {
		s.Description = description
		return s.NewRef()
	}
	uploaded := objectSchema("", openapi3.Schemas{
		"digest": stringSchema("the blob's digest, as sha256:<hex>"),
		"size":   typed("in bytes", openapi3.NewStringSchema().WithFormat("int64")),
		"copies": typed("number of control nodes that store the blob", openapi3.NewInt32Schema()),
	})
	restored := objectSchema("", openapi3.Schemas{
		"index": typed("index of the Barn log entry that replaced the content", openapi3.NewStringSchema().WithFormat("uint64")),
	})
	response := func(code int, what string, schema *openapi3.SchemaRef) openapi3.NewResponsesOption {
		return openapi3.WithStatus(code, &openapi3.ResponseRef{Value: openapi3.NewResponse().WithDescription(what).
			WithContent(openapi3.NewContentWithJSONSchemaRef(schema))})
	}
	stat, ok := doc.Components.Schemas["StatBlobResponse"]
	if !ok {
		return fmt.Errorf("schema StatBlobResponse not found")
	}
	doc.AddOperation("/v1/herds/{herd}/blobs/{digest}", http.MethodPut, &openapi3.Operation{
		OperationID: "ArtifactService_Upload", Tags: []string{"ArtifactService"},
		Summary: "Upload stores a herd's blob, or one chunk of it, of at most 64 MiB.",
		Parameters: openapi3.Parameters{
			pathParam("herd", "the herd that owns the blob"), pathParam("digest", "sha256:<hex> of the whole blob"),
			intQueryParam("size", "size of the whole blob in bytes; defaults to the end of the body"), intQueryParam("offset", "offset of the body within the blob"),
		},
		RequestBody: body,
		Responses: openapi3.NewResponses(
			response(http.StatusOK, "The blob is complete and stored on a majority of control nodes.", uploaded),
			response(http.StatusAccepted, "The chunk is stored; the next chunk starts at the offset in uploaded.", openapi3.NewSchemaRef("#/components/schemas/StatBlobResponse", stat.Value)),
		),
	})
	pushed := objectSchema("", openapi3.Schemas{
		"rows":      typed("number of rows in the request", openapi3.NewInt32Schema()),
		"duplicate": typed("an earlier request with the same key delivered the rows", openapi3.NewBoolSchema()),
	})
	doc.AddOperation("/v1/herds/{herd}/streams/{name}/push/{source}", http.MethodPost, &openapi3.Operation{
		OperationID: "PushService_Push", Tags: []string{"PushService"},
		Summary: "Push sends JSON lines, or a JSON array of objects, to a source of a running pipeline.",
		Parameters: openapi3.Parameters{
			pathParam("herd", "the herd that owns the pipeline"), pathParam("name", "the pipeline's name"), pathParam("source", "NAME in the source's URI, push://NAME"),
			{Value: openapi3.NewHeaderParameter("Idempotency-Key").WithDescription("a retry with the same key adds no rows").WithSchema(openapi3.NewStringSchema())},
		},
		RequestBody: body,
		Responses:   openapi3.NewResponses(response(http.StatusOK, "A checkpoint that contains the rows is committed.", pushed)),
	})
	item := doc.Paths.Value("/v1/cluster/snapshot")
	if item == nil {
		return fmt.Errorf("path /v1/cluster/snapshot not found")
	}
	item.SetOperation(http.MethodPut, &openapi3.Operation{
		OperationID: "ClusterService_Restore", Tags: []string{"ClusterService"},
		Summary:     "Restore replaces the contents of Barn with a snapshot of at most 64 MiB.",
		RequestBody: body,
		Responses:   openapi3.NewResponses(response(http.StatusOK, "The snapshot was restored.", restored)),
	})
	return nil
}

// byteStreams lists the operations that stream raw bytes unless the client requests JSON.
var byteStreams = []string{"ArtifactService_Download", "ArtifactService_OpenRejected", "ClusterService_Snapshot"}

// completeResponses adds the error responses to op and, if op streams, describes the stream formats.
func completeResponses(op *openapi3.Operation) error {
	failure, content := errorRef()
	addErrorResponses(op)
	success := op.Responses.Status(http.StatusOK)
	if success == nil || success.Value == nil || success.Value.Description == nil {
		return fmt.Errorf("operation has no success response")
	}
	if !strings.Contains(*success.Value.Description, "streaming") {
		return nil
	}
	jsonContent := success.Value.Content.Get("application/json")
	if jsonContent == nil || jsonContent.Schema == nil || jsonContent.Schema.Value == nil {
		return fmt.Errorf("stream has no schema")
	}
	line := jsonContent.Schema.Value
	line.Title = ""
	line.Properties["result"] = refWithDescription("the next item in the stream", line.Properties["result"])
	line.Properties["error"] = refWithDescription("why the stream failed; replaces result in the last line", failure)
	event := openapi3.NewStringSchema()
	event.Description = "each event's data is a result; the last event is named end, or is named failed and carries an Error"
	forms := openapi3.Content{
		"application/x-ndjson": openapi3.NewMediaType().WithSchemaRef(jsonContent.Schema),
		"text/event-stream":    openapi3.NewMediaType().WithSchema(event),
	}
	if slices.Contains(byteStreams, op.OperationID) || op.OperationID == "RunService_Logs" {
		forms["application/octet-stream"] = openapi3.NewMediaType().WithSchema(openapi3.NewStringSchema().WithFormat("binary"))
	}
	success.Value.WithDescription("A stream.").WithContent(forms)
	op.Responses.Set("307", &openapi3.ResponseRef{Value: openapi3.NewResponse().WithDescription("Another control node is the leader; Location contains its address.").WithContent(content)})
	return nil
}

// fixMapParameters describes map-valued query parameters as name[KEY]=VALUE. The generator writes the key's type in
// place of the key.
func fixMapParameters(op *openapi3.Operation) {
	for _, p := range op.Parameters {
		name, ok := strings.CutSuffix(p.Value.Name, "[string]")
		if !ok || p.Value.In != openapi3.ParameterInQuery {
			continue
		}
		explode := true
		p.Value.Name, p.Value.Style, p.Value.Explode = name, openapi3.SerializationDeepObject, &explode
		p.Value.Schema = openapi3.NewObjectSchema().WithAdditionalProperties(p.Value.Schema.Value).NewRef()
	}
}

// idempotent reports whether an operation accepts a request ID.
func idempotent(doc *openapi3.T, op *openapi3.Operation) bool {
	for _, p := range op.Parameters {
		if p.Value.Name == "request_id" {
			return true
		}
	}
	if op.RequestBody == nil || op.RequestBody.Value == nil {
		return false
	}
	m := op.RequestBody.Value.Content.Get("application/json")
	if m == nil || m.Schema == nil {
		return false
	}
	s := m.Schema.Value
	if name, ok := strings.CutPrefix(m.Schema.Ref, "#/components/schemas/"); ok && doc.Components.Schemas[name] != nil {
		s = doc.Components.Schemas[name].Value
	}
	return s != nil && s.Properties["request_id"] != nil
}
