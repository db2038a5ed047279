package catalog_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// A run's datasets appear in the catalog with the metadata from their contract. A manual edit persists until the
// contract changes that field.
func TestCatalogLearnsFromRuns(t *testing.T) {
	c := inprocess.OneNode(t)
	c.StartOutputWorker()
	const orders = "analytics/file://orders"
	run := func(about plan.About) *v1.CatalogDataset {
		p := inprocess.CopyPlan("clean", "file://raw", "file://orders", "id", "mail")
		row := p.Schemas["row"]
		row.Fields[1].PII, row.About = "email", &about
		p.Schemas["row"] = row
		c.WaitSucceeded(c.Submit(p).Id)
		return c.Dataset(orders)
	}
	about := plan.About{Owner: "sales", Documentation: plan.Documentation{Description: "Paid orders", Tags: []string{"draft"}}}
	if d := run(about); d.Owner != "sales" || d.Version != 1 || d.Columns[1].Pii != "email" || d.Writers[0].Name != "clean" || len(d.Readers) != 0 {
		t.Errorf("unexpected dataset after the first run: %v", d)
	}
	runner := v1.NewCatalogServiceClient(c.DialAs(inprocess.Credential{Key: c.CreateKey("analytics", "runner")}))
	if _, err := runner.Set(c.Context(), &v1.SetCatalogRequest{Name: orders, Owner: new("finance"), Edits: []*v1.CatalogEdit{
		{AddTags: []string{"gold"}}, {Column: "mail", Description: new("Where invoices go"), AddTerms: []string{"customer"}},
	}}); err != nil {
		t.Fatal(err)
	}
	if _, err := runner.SetTerm(c.Context(), &v1.SetCatalogTermRequest{Herd: "analytics", Name: "customer", Definition: "Who has paid"}); err != nil {
		t.Fatal(err)
	}
	about.Description, about.Tags = "Settled orders", nil
	if d := run(about); d.Owner != "finance" || d.Description != "Settled orders" || !slices.Equal(d.Tags, []string{"gold"}) || len(d.Versions) != 1 || d.Glossary[0].Definition != "Who has paid" {
		t.Errorf("unexpected dataset after a manual edit and a contract change: %v", d)
	}
	for _, x := range []struct {
		req  *v1.SearchCatalogRequest
		want string
	}{
		{&v1.SearchCatalogRequest{}, "orders raw"},
		{&v1.SearchCatalogRequest{Offset: 1, Pii: true}, "raw"},
		{&v1.SearchCatalogRequest{Query: "INVOICE gold"}, "orders"},
		{&v1.SearchCatalogRequest{Query: "paid"}, ""},
		{&v1.SearchCatalogRequest{Term: "customer", Owner: "finance", Tag: "gold"}, "orders"},
	} {
		if got := c.SearchCatalog(runner, x.req); got != x.want {
			t.Errorf("search %v: got %q, want %q", x.req, got, x.want)
		}
	}

	before := c.Dataset(orders).String()
	for field, edit := range map[string]*v1.CatalogEdit{
		"column": {Column: "mial", AddTags: []string{"a"}}, "tags": {AddTags: []string{"a,b"}}, "description": {Description: new(strings.Repeat("x", 20_000))},
	} {
		_, err := runner.Set(c.Context(), &v1.SetCatalogRequest{Name: orders, Owner: new("nobody"), Edits: []*v1.CatalogEdit{edit}})
		if e, ok := errors.AsType[*errs.Error](err); !ok || e.Field != field || e.Hint == "" {
			t.Errorf("edit with invalid %s: got %v, want an error for that field, with a hint", field, err)
		}
	}
	c.PutHerd("other", &v1.Resources{})
	otherHerd := v1.NewCatalogServiceClient(c.DialAs(inprocess.Credential{Key: c.CreateKey("other", "admin")}))
	_, get := otherHerd.Get(c.Context(), &v1.GetCatalogRequest{Name: orders})
	_, quality := otherHerd.Quality(c.Context(), &v1.CatalogQualityRequest{Name: orders})
	_, set := otherHerd.Set(c.Context(), &v1.SetCatalogRequest{Name: orders, Owner: new("other")})
	_, remove := otherHerd.Delete(c.Context(), &v1.DeleteCatalogRequest{Name: orders})
	_, imported := otherHerd.Import(c.Context(), &v1.ImportCatalogRequest{Dataset: &v1.CatalogDataset{Name: orders, Owner: "other"}})
	_, check := otherHerd.Check(c.Context(), &v1.CheckCatalogRequest{Herd: "analytics", Ports: []*v1.CatalogPort{{Uri: "file://orders"}}})
	for i, err := range []error{get, quality, set, remove, imported, check} {
		if !errors.Is(err, errs.NotFound) && !errors.Is(err, errs.Denied) {
			t.Errorf("call %d by another herd: got %v, want NotFound or Denied", i, err)
		}
	}
	if glossary, err := otherHerd.ListTerms(c.Context(), &v1.ListCatalogTermsRequest{}); err != nil || len(glossary.Terms) > 0 || c.SearchCatalog(otherHerd, &v1.SearchCatalogRequest{}) != "" {
		t.Errorf("another herd can see datasets or terms: %v, %v", glossary, err)
	}
	if after := c.Dataset(orders).String(); after != before {
		t.Errorf("rejected calls changed\n%s\nto\n%s", before, after)
	}
	if _, err := c.Catalog().Delete(c.Context(), &v1.DeleteCatalogRequest{Name: orders}); err != nil || c.SearchCatalog(runner, &v1.SearchCatalogRequest{}) != "raw" {
		t.Errorf("the dataset was not deleted: %v", err)
	}
}

// Submitting a breaking change warns about the affected readers, but the run still starts.
func TestSubmissionWarnsOfBreakingChanges(t *testing.T) {
	c := inprocess.OneNode(t)
	c.StartOutputWorker()
	warnings := func(p *plan.Plan, params ...string) string {
		req := c.Request(p)
		if len(params) > 0 {
			req.Params = map[string]string{"min": params[0]}
		}
		run, err := c.Runs().Submit(c.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		c.WaitSucceeded(run.Id)
		isAboutUpload := func(w string) bool { return strings.Contains(w, "reads the uploaded file") } // The inputs are made up.
		return strings.Join(slices.DeleteFunc(run.Warnings, isAboutUpload), "\n")
	}
	for i, p := range []*plan.Plan{
		inprocess.CopyPlan("clean", "file://raw", "file://orders-${min}", "id", "mail"),
		inprocess.CopyPlan("mailing", "file://orders-15", "file://letters", "id", "mail"),
		inprocess.CopyPlan("counting", "file://orders-15", "file://counts", "id"),
		inprocess.CopyPlan("moved", "file://orders-15", "file://moved", "mail"),
		inprocess.CopyPlan("moved", "file://elsewhere", "file://moved", "mail"),
		inprocess.CopyPlan("clean", "file://raw", "file://orders-${min}", "id", "mail", "more"),
	} {
		if got := warnings(p); got != "" {
			t.Errorf("run %d: unexpected warnings: %s", i, got)
		}
	}
	const breaks = "sink out makes a breaking change to analytics/file://orders-15: column mail is removed. This breaks pipeline mailing (reads mail)"
	for _, day := range []string{"16", "15"} { // a new day's file is compared with the previous one
		if got := warnings(inprocess.CopyPlan("clean", "file://raw", "file://orders-${min}", "id", "more"), day); got != breaks {
			t.Errorf("day %s: want a warning about the breaking change, got: %s", day, got)
		}
	}
	d, err := c.Catalog().Set(c.Context(), &v1.SetCatalogRequest{Name: "analytics/file://orders-15", Deprecated: new("Use v2.")})
	if err != nil || fmt.Sprint(d.Version, d.Versions[0].Verdict, d.Versions[1].Verdict) != "3breakingcompatible" {
		t.Errorf("%v, %v", d, err)
	}
	if got := warnings(inprocess.CopyPlan("mailing", "file://orders-15", "file://letters", "id", "mail")); !strings.Contains(got, "deprecated: Use v2.") || !strings.Contains(got, "column mail is missing") {
		t.Errorf("unexpected warnings for the reader: %s", got)
	}
}

// A dataset's page shows quality results, even for runs that a quality rule stopped. Two users can edit the dataset
// concurrently, and their input is escaped.
func TestDatasetPage(t *testing.T) {
	const name, markup = "analytics/file://orders", "<img src=x>"
	c := inprocess.OneNode(t)
	c.StartOutputWorker()
	for _, minRows := range []float64{0, 5} {
		p := inprocess.CopyPlan("clean", "file://raw", "file://orders", "id")
		p.Blocks[0].Quality = []plan.Quality{{Name: "enough", Metric: plan.MetricRowCount, Operator: plan.MustBeGreaterThan, Limits: []float64{minRows}, Unit: plan.UnitRows, Blocking: true}}
		c.AwaitRun(c.Submit(p).Id, "over", func(r *v1.Run) bool { return r.GetEnded() != nil })
	}
	b, viewer := c.Browser(c.Nodes["n1"]), c.Browser(c.Nodes["n1"])
	b.Login(c.CreateKey("analytics", "runner"), "/ui/")
	viewer.Login(c.CreateKey("analytics", "viewer"), "/ui/")
	page, edit := "/ui/lineage?dataset="+url.QueryEscape(name), "/ui/datasets/edit?dataset="+url.QueryEscape(name)
	if resp, body := b.Do(http.MethodPost, edit, url.Values{"request": {"request-1"}, "owner": {"kept"}, "tags.": {strings.Repeat("x", 200)}}); resp.StatusCode != http.StatusBadRequest || !strings.Contains(body, `value="kept"`) {
		t.Errorf("invalid form: got %s, want status 400 and a form that keeps the entered values:\n%s", resp.Status, body)
	}
	b.Do(http.MethodPost, edit, url.Values{"request": {"request-2"}, "owner": {markup}, "tags.": {"a, b"}})
	b.Do(http.MethodPost, edit, url.Values{"request": {"request-3"}, "owner": {""}, "tags.": {"c"}, "was.tags.": {"a"}, "column": {"id"}, "description.id": {markup}})
	if d := c.Dataset(name); d.Owner != markup || !slices.Equal(d.Tags, []string{"b", "c"}) || d.Columns[0].Description != markup {
		t.Errorf("unexpected dataset after two edits: %v", d)
	}
	for _, path := range []string{page, edit, "/ui/datasets?tag=b"} {
		if _, body := b.Do(http.MethodGet, path, nil); strings.Contains(body, markup) || !strings.Contains(body, "&lt;img src=x&gt;") {
			t.Errorf("%s:\n%s", path, body)
		}
	}
	if _, body := viewer.Do(http.MethodGet, page, nil); !strings.Contains(body, "1 of 2 runs violated the rule") || !strings.Contains(body, "more than 5 rows") || strings.Contains(body, "/edit") {
		t.Errorf("unexpected page for a viewer:\n%s", body)
	}
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		if resp, _ := viewer.Do(method, edit, url.Values{"request": {"request-4"}, "owner": {"viewer"}}); resp.StatusCode != http.StatusForbidden {
			t.Errorf("%s of the form by a viewer: got %s, want status 403", method, resp.Status)
		}
	}
}

func TestCatalogShowsMaskedDatasets(t *testing.T) {
	c := inprocess.OneNode(t)
	c.StartOutputWorker()
	for _, x := range []struct {
		mask     bool
		personal string
	}{{false, "orders raw"}, {true, "raw"}, {false, "orders raw"}} {
		p := inprocess.CopyPlan("clean", "file://raw", "file://orders", "mail")
		p.Schemas["row"].Fields[0].PII, p.Blocks[1].Mask = "email", x.mask
		c.WaitSucceeded(c.Submit(p).Id)
		if d := c.Dataset("analytics/file://orders"); d.Masked != x.mask || d.Pii == x.mask || d.Version != 1 {
			t.Errorf("unexpected dataset with mask=%v: %v", x.mask, d)
		}
		if got := c.SearchCatalog(c.Catalog(), &v1.SearchCatalogRequest{Pii: true}); got != x.personal {
			t.Errorf("with mask=%v, the search for personal data returned the wrong datasets: %q", x.mask, got)
		}
	}
}

func TestLateMarksReachExistingCopies(t *testing.T) {
	c := inprocess.OneNode(t)
	c.StartOutputWorker()
	for _, hop := range []string{"ab", "bc", "ab", "xy"} {
		c.WaitSucceeded(c.Submit(inprocess.CopyPlan(hop, "file://"+hop[:1], "file://"+hop[1:], "id", "mail")).Id)
	}
	check := func(err error, want string) {
		t.Helper()
		if got := c.SearchCatalog(c.Catalog(), &v1.SearchCatalogRequest{Pii: true}); err != nil || got != want {
			t.Errorf("the marked datasets are %q, want %q: %v", got, want, err)
		}
	}
	_, err := c.Catalog().Set(c.Context(), &v1.SetCatalogRequest{Name: "analytics/file://a", Edits: []*v1.CatalogEdit{{Column: "mail", AddTags: []string{"PII"}}}})
	check(err, "b c")
	x := c.Dataset("analytics/file://x")
	x.Columns[1].Pii = "email"
	_, err = c.Catalog().Import(c.Context(), &v1.ImportCatalogRequest{Dataset: x})
	check(err, "b c x y")
}
