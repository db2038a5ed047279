package viewerfilter

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/tools/protocol"
)

func TestEveryFieldIsDeclared(t *testing.T) {
	d, err := parseDeclarations(declarationsText)
	if err != nil {
		t.Fatal(err)
	}
	callers, err := protocol.Callers("../../..")
	if err != nil {
		t.Fatal(err)
	}
	seen, visited := map[protoreflect.FullName]bool{}, 0
	for name, roles := range callers {
		if !slices.Contains(roles, service.Viewer.String()) {
			continue
		}
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(apiPackage + "." + protoreflect.FullName(strings.ReplaceAll(name, "/", ".")))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		method := found.(protoreflect.MethodDescriptor)
		if method.IsStreamingClient() {
			t.Errorf("viewers may call %s, but the API server filters only the methods with one request", name)
		}
		eachField(method.Output(), seen, func(f protoreflect.FieldDescriptor) {
			if _, isDeclared := d.treatments[f.FullName()]; isDeclared {
				visited++
			} else {
				t.Errorf("viewers receive %s from %s; add it to fields.txt, with a treatment if it can derive from data", f.FullName(), name)
			}
		})
	}
	if visited != len(d.treatments) {
		t.Errorf("fields.txt has %d fields that no viewer receives", len(d.treatments)-visited)
	}
}

func TestUndeclaredFieldsAreRemoved(t *testing.T) {
	d, err := parseDeclarations("ListRunsResponse runs\nRun id\n  terms\n")
	if err != nil {
		t.Fatal(err)
	}
	got := &v1.ListRunsResponse{Runs: []*v1.Run{{Id: "r", Name: "n", Terms: &v1.RunTerms{Qos: "q"}}}}
	p := &pass{Call: &Call{Filter: &Filter{fields: d}}}
	want := &v1.ListRunsResponse{Runs: []*v1.Run{{Id: "r", Terms: &v1.RunTerms{}}}}
	if err := p.filter(got.ProtoReflect(), subjectKey{}); err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestBadDeclarations(t *testing.T) {
	for _, text := range []string{"Nothing id", "Run nothing", "Run id:nothing"} {
		if _, err := parseDeclarations(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
