package annotations_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// annotator drives a cluster's annotation service, and tracks the annotations that the service should hold, newest
// batch first.
type annotator struct {
	*inprocess.Cluster
	api  v1.AnnotationServiceClient
	want []*v1.Annotation
	rand *rand.Rand
	run  string // the run that commitRun created and deleted
}

func pickOne[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

var annotationEpoch = time.Date(2024, 5, 1, 0, 0, 0, 0, time.UTC)

func (a *annotator) randomTime() *timestamppb.Timestamp {
	return timestamppb.New(annotationEpoch.Add(time.Duration(a.rand.IntN(6)) * 1001 * time.Microsecond))
}

// randomDataRef returns a reference with characters that are special in PostgreSQL's COPY format and arrays.
func (a *annotator) randomDataRef() *v1.AnnotatedData {
	dataset := pickOne(a.rand, "file://a.csv", `s3://b/"{x}",\N`)
	return pickOne(a.rand, &v1.AnnotatedData{Kind: "dataset", Dataset: dataset}, &v1.AnnotatedData{Kind: "column", Dataset: dataset, Column: "größe\t1"},
		&v1.AnnotatedData{Kind: "record", Dataset: dataset, Record: pickOne(a.rand, "id=1", "id=2", "name=O'Neil\n")})
}

func (a *annotator) add(herd string, n int) {
	a.T.Helper()
	req := &v1.AddAnnotationsRequest{Herd: herd}
	for range n {
		x := &v1.Annotation{
			AnnotationType: pickOne(a.rand, "topic", "note"), SourceModel: pickOne(a.rand, "", "p:small", "p:large"), PromptReference: pickOne(a.rand, "", "sha256:1"),
			AnnotationValue: pickOne(a.rand, `"a\u0000\\b"`, `{"z":9007199254740993,"a":[]}`, "null"), Timestamp: a.randomTime(), AnnotatedDataRef: a.randomDataRef(),
			ConfidenceScore: pickOne(a.rand, nil, new(0.0), new(0.1+0.2), new(0.7), new(1.0)),
		}
		req.Annotations = append(req.Annotations, x)
	}
	resp, err := a.api.Add(a.Context(), req)
	if err != nil {
		a.T.Fatal(err)
	}
	for i, x := range req.Annotations {
		x.Id, x.Herd = resp.Ids[i], herd
		if x.ConfidenceScore != nil {
			x.ConfidenceOrigin = "stated"
		}
	}
	a.want = append(req.Annotations, a.want...)
}

func (a *annotator) list(herd string, f *v1.AnnotationFilter, pageSize int32) (all []*v1.Annotation, err error) {
	req := &v1.ListAnnotationsRequest{Herd: herd, Filter: f, PageSize: pageSize}
	for {
		page, err := a.api.List(a.Context(), req)
		all, req.PageToken = append(all, page.GetAnnotations()...), page.GetNextPageToken()
		if req.PageToken == "" {
			return all, err
		}
	}
}

// randomFilter returns a random filter and the equivalent predicate.
func (a *annotator) randomFilter() (*v1.AnnotationFilter, func(*v1.Annotation) bool) {
	f, sample, at, level := &v1.AnnotationFilter{}, pickOne(a.rand, a.want...), a.randomTime(), pickOne(a.rand, 0, 0.1+0.2, 0.7, 1)
	ref := sample.AnnotatedDataRef
	var conditions []func(*v1.Annotation) bool
	for range a.rand.IntN(3) {
		var holds func(x *v1.Annotation) bool
		switch a.rand.IntN(9) {
		case 0:
			f.Id, holds = sample.Id, func(x *v1.Annotation) bool { return x.Id == sample.Id }
		case 1:
			f.AnnotationType, holds = sample.AnnotationType, func(x *v1.Annotation) bool { return x.AnnotationType == sample.AnnotationType }
		case 2:
			f.SourceModel, holds = "p:small", func(x *v1.Annotation) bool { return x.SourceModel == "p:small" }
		case 3:
			f.PromptReference, holds = "sha256:1", func(x *v1.Annotation) bool { return x.PromptReference != "" }
		case 4:
			f.AnnotatedDataRef, holds = ref, func(x *v1.Annotation) bool { return proto.Equal(x.AnnotatedDataRef, ref) }
		case 5:
			f.Since, holds = at, func(x *v1.Annotation) bool { return !x.Timestamp.AsTime().Before(at.AsTime()) }
		case 6:
			f.Until, holds = at, func(x *v1.Annotation) bool { return x.Timestamp.AsTime().Before(at.AsTime()) }
		case 7:
			f.MinConfidence, holds = &level, func(x *v1.Annotation) bool { return x.ConfidenceScore != nil && *x.ConfidenceScore >= level }
		default:
			f.BelowConfidence, holds = &level, func(x *v1.Annotation) bool { return x.ConfidenceScore != nil && *x.ConfidenceScore < level }
		}
		conditions = append(conditions, holds)
	}
	return f, func(x *v1.Annotation) bool {
		return !slices.ContainsFunc(conditions, func(holds func(*v1.Annotation) bool) bool { return !holds(x) })
	}
}

// checkRandomQueries checks the results of random queries against the annotations that were added.
func (a *annotator) checkRandomQueries(queries int) {
	a.T.Helper()
	for range queries {
		herd := pickOne(a.rand, "", "analytics", "other")
		f, matches := a.randomFilter()
		want := slices.DeleteFunc(slices.Clone(a.want), func(x *v1.Annotation) bool { return herd != "" && x.Herd != herd || !matches(x) })
		got, err := a.list(herd, f, pickOne[int32](a.rand, 0, 7, 20))
		if err != nil || len(got) != len(want) {
			a.T.Fatalf("herd %q, filter %v: %d annotations, want %d: %v", herd, f, len(got), len(want), err)
		}
		for i, x := range got {
			if x.Author == "" == (x.Run == "") {
				a.T.Fatalf("%v must have exactly one of author and run", x)
			}
			x.Author = ""
			if !proto.Equal(x, want[i]) {
				a.T.Fatalf("herd %q, filter %v:\ngot  %v\nwant %v", herd, f, x, want[i])
			}
		}
	}
}

// commitRun makes a run write two annotations and one invalid line. They must not be visible before the run commits.
func (a *annotator) commitRun() {
	a.T.Helper()
	const line = `{"annotation_type":"topic","annotation_value":"billing","source_model":"p:small","timestamp":"2024-05-01T00:00:00.0000009Z",` +
		`"step":"ask","annotated_data_ref":{"kind":"record","dataset":"file://in.jsonl","record":"id=%s"}%s}` + "\n"
	const masked = `,"masked":{"record":"id=***","value":"***"}`
	release := make(chan struct{})
	agent := a.Worker("w1", inprocess.NewLiveSet())
	agent.Work = inprocess.BlockUntil(release, inprocess.Success(map[string]string{"out": fmt.Sprintf(line+"no JSON\n"+line, "8", masked, `\u0000`, "")}))
	agent.Start()
	p := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	p.Blocks[1].URI = annotation.OutputURI
	run := a.WaitRunning(a.Submit(p).Id)
	if early, err := a.list("", &v1.AnnotationFilter{Run: run.Id}, 0); err != nil || len(early) > 0 {
		a.T.Fatalf("before the commit the run has %v, %v", early, err)
	}
	close(release)
	a.WaitSucceeded(run.Id)
	got, err := a.list("", &v1.AnnotationFilter{Run: run.Id}, 0)
	if err != nil || len(got) != 3 || got[0].Step != "ask" || got[0].Pipeline != "test" || !got[0].Timestamp.AsTime().Equal(annotationEpoch) ||
		got[1].AnnotationType != "unreadable" || got[2].AnnotatedDataRef.Record != "id=%00" {
		a.T.Fatalf("after the commit the run has %v, %v", got, err)
	}
	a.want, a.run = append(got, a.want...), run.Id
	a.Eventually("run deleted", func() error {
		_, err := a.Runs().Delete(a.Context(), &v1.DeleteRunRequest{Id: run.Id})
		return err
	})
}

// checkViewerMasking checks that a viewer can neither read the unmasked record key of commitRun's first annotation,
// nor find the annotation by searching for that key.
func (a *annotator) checkViewerMasking() {
	a.T.Helper()
	for role, want := range map[string]map[string]string{
		"viewer": {"": `id=*** "***" id=%00 "billing"`, "id=8": "", "id=***": `id=*** "***"`, "id=%00": `id=%00 "billing"`},
		"runner": {"": `id=8 "billing" id=%00 "billing"`, "id=8": `id=8 "billing"`, "id=***": ""},
	} {
		api := v1.NewAnnotationServiceClient(a.DialAs(inprocess.Credential{Key: a.CreateKey("analytics", role)}))
		for record, want := range want {
			page, err := api.List(a.Context(), &v1.ListAnnotationsRequest{Filter: &v1.AnnotationFilter{Run: a.run, AnnotatedDataRef: &v1.AnnotatedData{Kind: "record", Record: record}}})
			var got []string
			for _, x := range page.GetAnnotations() {
				got = append(got, x.AnnotatedDataRef.Record, x.AnnotationValue)
			}
			if err != nil || strings.Join(got, " ") != want {
				a.T.Errorf("role %s: got %q for record %q, want %q: %v", role, got, record, want, err)
			}
		}
	}
}

func (a *annotator) checkUnknownNames() {
	a.T.Helper()
	for _, x := range []struct{ herd, run, want string }{
		{"nobody", "", `herd "nobody" not found`},
		{"", "nothing", `run "nothing" not found`},
		{"other", a.run, "in herd other"},
	} {
		if _, err := a.list(x.herd, &v1.AnnotationFilter{Run: x.run}, 0); !errors.Is(err, errs.NotFound) || !strings.Contains(err.Error(), x.want) || errs.HintOf(err) == "" {
			a.T.Errorf("herd %q and run %q: %v, want %q and a hint", x.herd, x.run, err, x.want)
		}
	}
}

func (a *annotator) deleteSome() {
	a.T.Helper()
	for _, f := range []*v1.AnnotationFilter{{Id: a.want[0].Id}, {SourceModel: "p:large"}} {
		before := len(a.want)
		a.want = slices.DeleteFunc(a.want, func(x *v1.Annotation) bool {
			return x.Herd == "analytics" && (x.Id == f.Id || f.Id == "" && x.SourceModel == f.SourceModel)
		})
		if resp, err := a.api.Delete(a.Context(), &v1.DeleteAnnotationsRequest{Herd: "analytics", Filter: f}); err != nil || resp.Deleted != int64(before-len(a.want)) {
			a.T.Fatalf("deleting %v removed %v, want %d: %v", f, resp, before-len(a.want), err)
		}
	}
}

func (a *annotator) awaitStore(what string, ok func(*v1.AnnotationStore) bool) {
	a.T.Helper()
	a.Eventually(what, func() error {
		s, err := a.api.GetStore(a.Context(), &v1.GetAnnotationStoreRequest{})
		if err == nil && !ok(s) {
			err = fmt.Errorf("the store is %v", s)
		}
		return err
	})
}

func (a *annotator) awaitMove() {
	a.T.Helper()
	a.awaitStore("moved", func(s *v1.AnnotationStore) bool { return s.Url == "" || s.Embedded == 0 && s.Problem == "" })
}

// exercise runs the checks that apply to both the embedded store and PostgreSQL.
func (a *annotator) exercise() {
	for _, n := range []int{30, 1, 12} {
		a.add("other", n)
		a.add("analytics", n)
	}
	a.commitRun()
	a.checkRandomQueries(30) // if PostgreSQL is configured, some batches have not been moved there yet
	a.awaitMove()
	a.checkRandomQueries(100)
	a.checkViewerMasking()
	a.checkUnknownNames()
	a.checkSnapshot()
	a.add("analytics", 1)
	a.deleteSome()
	a.Leader().Stop(a.T)
	a.awaitMove()
	a.checkRandomQueries(30)
}

// recreateHerd deletes the herd "other" and creates it again.
func (a *annotator) recreateHerd() {
	a.T.Helper()
	if _, err := v1.NewHerdServiceClient(a.Operator()).Delete(a.Context(), &v1.DeleteHerdRequest{Name: "other"}); err != nil {
		a.T.Fatal(err)
	}
	a.PutHerd("other", &v1.Resources{})
	a.want = slices.DeleteFunc(a.want, func(x *v1.Annotation) bool { return x.Herd == "other" })
}

func (a *annotator) expectOtherHerdCount(n int) {
	a.T.Helper()
	if got, err := a.list("other", nil, 0); err != nil || len(got) != n {
		a.T.Errorf("the new herd has %d annotations, want %d: %v", len(got), n, err)
	}
}

func newAnnotator(t *testing.T) *annotator {
	c := inprocess.ThreeNodes(t)
	c.PutHerd("other", &v1.Resources{})
	return &annotator{Cluster: c, api: v1.NewAnnotationServiceClient(c.Operator()), rand: rand.New(rand.NewPCG(1, 2))}
}

func TestAnnotationsEmbedded(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	a := newAnnotator(t)
	a.exercise()
	for name, req := range map[string]*v1.Annotation{
		"is not valid JSON":      {AnnotationType: "note", AnnotationValue: "text", AnnotatedDataRef: a.randomDataRef()},
		"between 0 and 1":        {AnnotationType: "note", AnnotationValue: "1", AnnotatedDataRef: a.randomDataRef(), ConfidenceScore: new(70.0)},
		"the record's key":       {AnnotationType: "note", AnnotationValue: "1", AnnotatedDataRef: &v1.AnnotatedData{Kind: "record", Dataset: "d"}},
		"requires the run field": {AnnotationType: "note", AnnotationValue: "1", AnnotatedDataRef: &v1.AnnotatedData{Kind: "run"}},
	} {
		_, err := a.api.Add(a.Context(), &v1.AddAnnotationsRequest{Herd: "analytics", Annotations: []*v1.Annotation{a.want[len(a.want)-1], req}})
		if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), name) || inprocess.FieldOf(err) != "annotations[1]" {
			t.Errorf("%s: %v", name, err)
		}
	}
	viewer := v1.NewAnnotationServiceClient(a.DialAs(inprocess.Credential{Key: a.CreateKey("analytics", "viewer")}))
	if _, err := viewer.Delete(a.Context(), &v1.DeleteAnnotationsRequest{Herd: "analytics", All: true}); errs.HintOf(err) != "this call requires the admin role" {
		t.Errorf("delete as a viewer: got %v, want a hint that the admin role is required", err)
	}
	if _, err := a.api.Delete(a.Context(), &v1.DeleteAnnotationsRequest{Herd: "analytics"}); !errors.Is(err, errs.Invalid) {
		t.Errorf("delete without a filter: got %v, want Invalid", err)
	}
	a.recreateHerd()
	a.expectOtherHerdCount(0)
	a.checkRandomQueries(10)
}

//test:covers controlplane/services/annotations controlplane/apiserver/* tools/testcluster/inprocess
func TestAnnotationsInPostgres(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	db := servers.StartPostgres(t)
	a := newAnnotator(t)
	ca, err := os.ReadFile(db.Certificate)
	if err != nil {
		t.Fatal(err)
	}
	url := "postgres://" + db.User + "@" + db.Address + "/postgres"
	set := func(ctx context.Context, req *v1.SetAnnotationStoreRequest, want string) {
		t.Helper()
		if _, err := a.api.SetStore(ctx, req); (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), db.Password)) {
			t.Fatalf("SetStore(%s) = %v, want %q", req.Url, err, want)
		}
	}
	a.add("analytics", 5) // before a database is configured
	set(a.Context(), &v1.SetAnnotationStoreRequest{Url: url, Password: db.Password}, "certificate")
	set(a.Context(), &v1.SetAnnotationStoreRequest{Url: url, Password: "wrong", Ca: string(ca)}, "password authentication failed")
	set(a.Context(), &v1.SetAnnotationStoreRequest{Url: strings.Replace(url, "@", ":"+db.Password+"@", 1)}, "must not contain a password")
	set(a.Context(), &v1.SetAnnotationStoreRequest{Url: url, Password: db.Password, Ca: string(ca)}, "")
	a.exercise()

	db.Stop(t)
	a.recreateHerd()
	a.add("other", 3)
	a.awaitStore("the problem shown", func(s *v1.AnnotationStore) bool { return s.Embedded == 3 && s.Problem != "" })
	if _, err := a.list("", nil, 0); err == nil || !strings.Contains(err.Error(), "PostgreSQL") {
		t.Errorf("query while the database is down: got %v, want an error that mentions PostgreSQL", err)
	}
	db.Restart(t)
	a.expectOtherHerdCount(3) // this query usually runs before the leader has removed the deleted herd's annotations
	a.awaitMove()
	a.expectOtherHerdCount(3)
	a.checkRandomQueries(10)

	set(a.Context(), &v1.SetAnnotationStoreRequest{}, "is missing annotations")
	set(a.Context(), &v1.SetAnnotationStoreRequest{Url: url + "?sslmode=require", Password: db.Password}, "")
	a.checkRandomQueries(10)
}

// Each call to Add stores a file. A query allocates little memory per file, and does not reread files that cannot
// match.
func TestAnnotationsAddedOneByOne(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	const calls = 300
	c := inprocess.OneNode(t)
	a := &annotator{Cluster: c, api: v1.NewAnnotationServiceClient(c.Operator()), rand: rand.New(rand.NewPCG(1, 2))}
	for range calls {
		a.add("analytics", 1)
	}
	query := func() (allocated uint64) {
		before, _ := inprocess.ResourceUsage(t)
		found, err := a.list("analytics", &v1.AnnotationFilter{AnnotatedDataRef: &v1.AnnotatedData{Record: "id=none"}}, 0)
		after, _ := inprocess.ResourceUsage(t)
		if err != nil || len(found) > 0 {
			t.Fatalf("query found %d annotations, want none: %v", len(found), err)
		}
		return after - before
	}
	const overhead = 1 << 20
	if got, limit := query(), uint64(calls*20<<10+overhead); got > limit {
		t.Errorf("the first query allocated %d bytes, want at most %d", got, limit)
	}
	// The measurement includes the server's background work, such as Barn's flushes, so use the smallest of three
	// measurements.
	if got, limit := min(query(), query(), query()), uint64(calls*2<<10+overhead); got > limit {
		t.Errorf("a repeated query allocated %d bytes, want at most %d", got, limit)
	}
}
