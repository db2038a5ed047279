package apiserver_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// These constants are the maximum cost of one request. requestMemory limits the total that the client and the server
// allocate, which is more than their peak memory use.
const (
	requestMemory = 200e6
	requestTime   = 5 * time.Second // CPU time
)

// checkCost sends a request, and fails the test if the request costs too much or causes an internal error.
func checkCost(t *testing.T, what string, send func() error) error {
	t.Helper()
	memory, cpu := inprocess.ResourceUsage(t)
	err := send()
	memoryAfter, cpuAfter := inprocess.ResourceUsage(t)
	if memoryAfter-memory > requestMemory || cpuAfter-cpu > requestTime || errors.Is(err, errs.Internal) {
		t.Errorf("%s took %d MB and %v: %.300v", what, (memoryAfter-memory)/1e6, cpuAfter-cpu, err)
	}
	return err
}

// repeatedFields returns the path to every list and map in a message.
func repeatedFields(d protoreflect.MessageDescriptor, above ...protoreflect.FieldDescriptor) (paths [][]protoreflect.FieldDescriptor) {
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		path := append(slices.Clone(above), f)
		if f.Cardinality() == protoreflect.Repeated {
			paths = append(paths, path)
		}
		if f.Message() != nil && !slices.Contains(above, f) {
			paths = append(paths, repeatedFields(f.Message(), path...)...)
		}
	}
	return paths
}

func wireField(b []byte, f protoreflect.FieldDescriptor, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, f.Number(), protowire.BytesType), content)
}

// plausibleMessage returns a message whose string fields let most requests pass their constraints and reach their
// handler.
func plausibleMessage(d protoreflect.MessageDescriptor, name string) (wire []byte) {
	texts := map[protoreflect.Name]string{"herd": "analytics", "name": name, "key": name, "column": name, "annotation_type": name, "annotation_value": "1"}
	if strings.Contains(string(d.Name()), "Catalog") && d.Name() != "CatalogColumn" {
		texts["name"] = "analytics/file://wide.csv"
	}
	for i := range d.Fields().Len() {
		switch f := d.Fields().Get(i); {
		case f.Kind() != protoreflect.StringKind || f.IsList():
		case f.Name() == "request_id":
			wire = wireField(wire, f, []byte(apiclient.NewRequestID()))
		case texts[f.Name()] != "":
			wire = wireField(wire, f, []byte(texts[f.Name()]))
		}
	}
	return wire
}

// withList returns a request in which the list at path has n elements. The elements are empty if empty is set, and
// distinct otherwise.
func withList(path []protoreflect.FieldDescriptor, n int, empty bool) (wire []byte) {
	list := path[len(path)-1]
	isNumber := list.Message() == nil && list.Kind() != protoreflect.StringKind && list.Kind() != protoreflect.BytesKind
	for i := range n {
		var element []byte
		switch {
		case list.Kind() == protoreflect.DoubleKind:
			element = protowire.AppendFixed64(nil, uint64(i))
		case isNumber:
			element = protowire.AppendVarint(nil, uint64(i))
		case empty:
		case list.Message() != nil:
			element = plausibleMessage(list.Message(), "c"+strconv.Itoa(i))
		default:
			element = []byte("c" + strconv.Itoa(i))
		}
		if wire = wireField(wire, list, element); len(wire) > 4e6 {
			break
		}
	}
	for i, f := range slices.Backward(path) {
		wire = append(plausibleMessage(f.ContainingMessage(), "c1"), wire...)
		if i > 0 {
			wire = wireField(nil, path[i-1], wire)
		}
	}
	return wire
}

// sendWire calls a method with one message in wire format, and waits for the first response.
func sendWire(ctx context.Context, cl *apiclient.Client, m protoreflect.MethodDescriptor, method string, wire []byte) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in := &emptypb.Empty{}
	in.ProtoReflect().SetUnknown(wire)
	if !m.IsStreamingClient() && !m.IsStreamingServer() {
		return cl.Invoke(ctx, method, in, &emptypb.Empty{})
	}
	s, err := cl.NewStream(ctx, &grpc.StreamDesc{ServerStreams: m.IsStreamingServer(), ClientStreams: m.IsStreamingClient()}, method)
	if err != nil {
		return err
	}
	if err := s.SendMsg(in); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return cmp.Or(s.CloseSend(), apiclient.FromStatus(method, s.RecvMsg(&emptypb.Empty{})))
}

// Every list field of every request is sent both over the size limit and at the limit. The test finds the fields
// through the protobuf descriptors, so it covers new fields automatically.
//
//test:covers api controlplane/apiserver tools/testcluster/inprocess
func TestEveryListOfEveryRPCIsBounded(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	t.Cleanup(heap.Floor(128 << 20)) // Otherwise garbage collection after each request would dominate the test's run time.
	callers := map[service.Role]*apiclient.Client{
		service.Anonymous: c.DialAs(inprocess.Credential{}), service.Operator: c.Operator(), service.Control: c.AsNode(c.Nodes["n1"].NodeDir()),
	}
	wide := &v1.CatalogDataset{Name: "analytics/file://wide.csv"}
	for i := range 5000 {
		wide.Columns = append(wide.Columns, &v1.CatalogColumn{Name: "c" + strconv.Itoa(i), Type: "string"})
	}
	if _, err := c.Catalog().Import(c.Context(), &v1.ImportCatalogRequest{Dataset: wide}); err != nil {
		t.Fatal(err)
	}
	methods, tried := apiserver.Methods(), 0
	for _, method := range slices.Sorted(maps.Keys(methods)) {
		role := service.Anonymous
		for _, r := range []service.Role{service.Control, service.Operator} {
			if apiserver.Policy()[method].Allows(r) {
				role = r
			}
		}
		for _, path := range repeatedFields(methods[method].Input()) {
			for _, n := range []int{4 * bounded.MaxItems, bounded.MaxItems, 5000} {
				what := fmt.Sprintf("%s with %d of %s", method, n, path[len(path)-1].FullName())
				wire := withList(path, n, n > bounded.MaxItems)
				err := checkCost(t, what, func() error { return sendWire(c.Context(), callers[role], methods[method], method, wire) })
				if n > bounded.MaxItems && (!errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "too many items")) {
					t.Errorf("%s: %.300v", what, err)
				}
			}
			tried++
		}
	}
	if tried < 50 {
		t.Errorf("only %d lists were found", tried)
	}
}

// repeated returns a JSON list of copies of element, at most size bytes long.
func repeated(element string, size int) string {
	return "[" + strings.Repeat(element+",", size/(len(element)+1)-1) + element + "]"
}

// post sends a body and converts an error response to an error.
func post(r *inprocess.RESTClient, method, path string, body []byte, header ...string) error {
	resp, err := r.Send(method, path, bytes.NewReader(body), header...)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode < 300 {
		return nil
	}
	data, err := io.ReadAll(resp.Body)
	return cmp.Or(err, inprocess.ResponseError(resp, data))
}

//test:covers api controlplane tools/testcluster/inprocess
func TestEveryBodyOverHTTPIsBounded(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	n := c.Nodes["n1"]
	r := c.REST(c.AsOperator(), n.Addr)
	objects := []byte(`{"edits":` + repeated("{}", 1e6) + "}")
	for method, rule := range restRules(t) {
		if rule.method == http.MethodGet || rule.path == rest.UploadPath || rule.path == rest.RestorePath || rule.path == rest.PushPath {
			continue
		}
		path := pathParameter.ReplaceAllString(rule.path, "1")
		if err := checkCost(t, method, func() error { return post(r, rule.method, path, objects) }); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "too many items") {
			t.Errorf("%s: %v", method, err)
		}
	}

	form := url.Values{}
	for i := range 50_000 {
		form.Add(strconv.Itoa(i), "")
	}
	for what, form := range map[string]url.Values{"many fields": form, "a long field": {"key": {strings.Repeat("k", 600<<10)}}} {
		if err := checkCost(t, what, func() error {
			if resp, _ := c.Browser(n).Do(http.MethodPost, "/ui/login", form); resp.StatusCode != http.StatusBadRequest {
				return errors.New(resp.Status)
			}
			return nil
		}); err != nil {
			t.Errorf("form with %s: %v", what, err)
		}
	}
}

//test:covers controlplane/services/openlineage controlplane/governance tools/testcluster/inprocess
func TestLineageEventsAreBounded(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	r := c.REST(inprocess.Credential{Key: c.CreateKey("analytics", "runner")}, c.Nodes["n1"].Addr)
	numbered := func(format string, n int) string {
		all := make([]string, n)
		for i := range all {
			all[i] = fmt.Sprintf(format, i)
		}
		return "[" + strings.Join(all, ",") + "]"
	}
	links := `"symlinks":{"identifiers":` + numbered(`{"namespace":"hive://h","name":"t%d"}`, 16) + "},"
	output := func(facets string) string {
		return `"outputs":[{"namespace":"s3://b","name":"o","facets":{` + links + facets + "}}]"
	}
	long := strings.Repeat("n", 1000)
	for _, tc := range []struct{ name, members, want string }{
		{"empty inputs", `"inputs":` + repeated("{}", 15e6), "too many items"},
		{"many inputs", `"inputs":` + numbered(`{"namespace":"s3://b","name":"%d"}`, 10_000), "more than 5000 datasets"},
		{"inputs that fit", `"inputs":` + numbered(`{"namespace":"s3://b","name":"%d"}`, 1000), ""},
		{"many names", `"inputs":[{"facets":{"symlinks":{"identifiers":` + repeated("{}", 1e6) + "}}}]", "alternative names"},
		{"many columns", output(`"schema":{"fields":` + repeated(`{"name":"a"}`, 3e6) + "}"), "the limit is 10000"},
		{"columns below a long name", output(`"schema":{"fields":[{"name":"` + long + `","fields":` + numbered(`{"name":"%d"}`, 9000) + "}]}"), "KiB to store"},
		{"a long description", output(`"documentation":{"description":"` + strings.Repeat("<", 15e6) + `"}`), "KiB to store"},
		{"many assertions", output(`"dataQualityAssertions":{"assertions":` + numbered(`{"name":"%d"}`, 200_000) + "}"), "KiB to store"},
		{"many tags", output(`"tags":{"tags":` + numbered(`{"key":"k","field":"%d"}`, 200_000) + "}"), "KiB to store"},
		{"much lineage", output(`"columnLineage":{"dataset":` + numbered(`{"namespace":"a","name":"b","field":"%d"}`, 200_000) + "}"), "KiB to store"},
		{"a large facet that is not read", output(`"plan":` + repeated("{}", 15e6)), ""},
	} {
		var body bytes.Buffer
		z := gzip.NewWriter(&body)
		_, err := io.WriteString(z, `{"eventTime":"2026-01-01T00:00:00Z","job":{"namespace":"n","name":"j"},`+tc.members+"}")
		if err := errors.Join(err, z.Close()); err != nil {
			t.Fatal(err)
		}
		err = checkCost(t, tc.name, func() error {
			return post(r, http.MethodPost, rest.LineagePath, body.Bytes(), "Content-Encoding", "gzip")
		})
		if (err == nil) != (tc.want == "") || err != nil && (!errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
		}
	}
}

func TestPlansAreBounded(t *testing.T) {
	c := inprocess.OneNode(t)
	for _, list := range []string{"blocks", "edges", "slices", "params"} {
		digest, err := inprocess.Upload(c.Context(), c.Operator(), "analytics", inprocess.BundleWith(t, []byte(`{"version":1,"`+list+`":`+repeated("{}", 4e6)+"}")))
		if err != nil {
			t.Fatal(err)
		}
		if err := checkCost(t, list, func() error {
			_, err := c.Runs().Submit(c.Context(), &v1.SubmitRunRequest{Herd: "analytics", BundleDigest: digest})
			return err
		}); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "too many items") {
			t.Errorf("%s: %v", list, err)
		}
	}
}

// Submitting the largest valid plans takes time proportional to their size.
func TestValidPlansAreBounded(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	shared := inprocess.SlicesPlan(4000, plan.Requires{}, plan.Affinity{})
	shared.Blocks = append(shared.Blocks, plan.Block{Name: "a", Kind: plan.KindDiscard}, plan.Block{Name: "b", Kind: plan.KindDiscard})
	for i := range shared.Slices {
		shared.Slices[i].Blocks = append(shared.Slices[i].Blocks, "a", "b")
	}
	for range 30_000 {
		shared.Edges = append(shared.Edges, plan.Edge{ID: len(shared.Edges), From: "a", To: "b"})
	}
	for what, p := range map[string]*plan.Plan{"a long chain": inprocess.SlicesPlan(10_000, plan.Requires{}, plan.Affinity{}), "edges between blocks of many slices": shared} {
		req := c.Request(p)
		req.DryRun = true
		if err := checkCost(t, what, func() error { return inprocess.ErrOf(c.Runs().Submit(c.Context(), req)) }); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// If a herd has too many requests in progress, its next request is rejected, and other herds are unaffected.
// Server-streaming calls do not count towards the limit.
func TestRequestsPerHerdAreLimited(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	c.PutHerd("other", nil)
	as := func(herd string) *apiclient.Client {
		return c.Dial(apiclient.Config{APIKey: c.CreateKey(herd, "runner")}, pki.ClientOptions{})
	}
	busy, same, other := as("analytics"), as("analytics"), as("other")
	ctx, end := context.WithCancel(c.Context())
	defer end()
	for range apiserver.MaxRequestsPerHerd {
		if err := inprocess.FirstRecvError(v1.NewEventServiceClient(busy).Watch(ctx, &v1.WatchEventsRequest{Since: "now", Follow: true})); err != nil {
			t.Fatal(err)
		}
		if _, err := v1.NewArtifactServiceClient(busy).Upload(ctx); err != nil {
			t.Fatal(err)
		}
	}
	ask := func(ctx context.Context, cl *apiclient.Client) error {
		_, err := v1.NewHerdServiceClient(cl).List(ctx, &v1.ListHerdsRequest{})
		return err
	}
	if err := ask(c.Context(), other); err != nil {
		t.Errorf("request from another herd: %v", err)
	}
	c.Eventually("a rejection", func() error {
		ctx, cancel := context.WithTimeout(c.Context(), time.Second) // the client retries until this timeout
		defer cancel()
		if err := ask(ctx, same); err == nil || !strings.Contains(err.Error(), "herd analytics has 128 requests in progress") {
			return fmt.Errorf("another key of the herd got %w", err)
		}
		return nil
	})
	end()
	if err := ask(c.Context(), same); err != nil {
		t.Errorf("request after the others have finished: %v", err)
	}
}
