package catalog_test

import (
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestPrintedQueriesStayOutOfTheCatalog(t *testing.T) {
	c := inprocess.OneNode(t)
	c.StartOutputWorker()
	const result = plan.QueryResultDir + "result.csv"
	query := inprocess.CopyPlan("query", "file:///tmp/notebook/0.arrow", "file://"+result, "mail")
	c.WaitSucceeded(c.Submit(query).Id)
	c.WaitSucceeded(c.Submit(inprocess.CopyPlan("clean", "file://raw", "file://orders", "id")).Id)
	c.Dataset("analytics/file://orders") // The catalog learns from runs in their order.
	if got := c.SearchCatalog(c.Catalog(), &v1.SearchCatalogRequest{}); got != "orders raw" {
		t.Errorf("the catalog has %q, want only the datasets of the pipeline", got)
	}

	query.Schemas["row"].Fields[0].PII = "email"
	c.WaitSucceeded(c.Submit(query).Id)
	if d := c.Dataset("analytics/file://" + result); d.Columns[0].Pii != "email" {
		t.Errorf("a result with personal data has lost its mark: %v", d)
	}
	if got := c.SearchCatalog(c.Catalog(), &v1.SearchCatalogRequest{}); got != "orders raw" {
		t.Errorf("a search finds %q, want only the datasets of the pipeline", got)
	}
}
