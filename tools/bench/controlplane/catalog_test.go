package controlplane

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/measure"
)

// BenchmarkCatalog measures lineage queries for datasets that many runs have used, and searches over many datasets.
func BenchmarkCatalog(b *testing.B) {
	ctx, settings := gobench.Setup(b)
	n := measure.Pick(settings, 100_000, 500)
	_, err := storeRuns(ctx, settings, n)
	gobench.Must(b, err)
	c, err := devcluster.Open(ctx, settings)
	gobench.Must(b, err)
	b.Cleanup(func() { gobench.Must(b, c.Stop()) })
	api := newWebClient(ctx, b, c, "runner")
	var used struct{ Datasets []struct{ Name string } }
	gobench.Must(b, json.Unmarshal(api.get(ctx, b, "/v1/datasets"), &used))
	postDatasets(ctx, b, api, n)

	request := func(name, path, list string) {
		gobench.Latency(b, name, func(b *testing.B) {
			var response map[string]json.RawMessage
			gobench.Must(b, json.Unmarshal(api.get(ctx, b, path), &response))
			if len(response[list]) <= len("[]") {
				b.Fatalf("%s returned no %s", path, list)
			}
		})
	}
	for i, d := range used.Datasets {
		path := "/v1/lineage?dataset=" + url.QueryEscape(d.Name)
		request(fmt.Sprint("lineage/", i), path, "nodes")
		request(fmt.Sprint("lineage/columns/", i), path+"&list_columns=true", "nodes")
	}
	queries := []string{"", "e", "customer", "mail", "order total", "refund region day", "4711", "lake sales_7 amount gold", "a e i o u"}
	for _, q := range measure.Pick(settings, queries, queries[:5]) {
		request("search/query="+q, "/v1/catalog?query="+url.QueryEscape(q), "datasets")
	}
	memory, err := c.MemoryOf("server")
	gobench.Must(b, err)
	gobench.Report(b, "memory", "MB", float64(memory)/1e6)
}

// postDatasets reports n tables as an external tool would. Their names and descriptions consist of random words.
func postDatasets(ctx context.Context, b *testing.B, api *webClient, n int) {
	const batchSize = 100
	type object = map[string]any
	random := rand.New(rand.NewPCG(1, 2))
	common := strings.Fields("customer order total refund region day email amount gold invoice product price status country created updated net gross of the for each")
	words := func(k int, sep string) string {
		picked := make([]string, k)
		for i := range picked {
			picked[i] = common[random.IntN(len(common))]
			if random.IntN(4) == 0 {
				picked[i] = fmt.Sprintf("%s%x", picked[i][:2], random.IntN(2000))
			}
		}
		return strings.Join(picked, sep)
	}
	for first := 0; first < n; first += batchSize {
		var outputs []object
		for i := first; i < first+batchSize; i++ {
			var fields []object
			for column := range 12 {
				fields = append(fields, object{"name": fmt.Sprint(words(2, "_"), "_", column), "type": "varchar", "description": words(5, " ")})
			}
			outputs = append(outputs, object{"namespace": "s3://lake", "name": fmt.Sprintf("sales_%d/%s_%d", i%100, words(2, "_"), i), "facets": object{
				"schema": object{"fields": fields}, "documentation": object{"description": words(15, " ")}, "tags": object{"tags": []object{{"key": words(1, "")}}},
			}})
		}
		event, err := json.Marshal(object{"eventTime": time.Now(), "job": object{"namespace": "bench", "name": fmt.Sprint(first)}, "outputs": outputs})
		gobench.Must(b, err)
		gobench.Must(b, api.open(ctx, b, http.MethodPost, "/api/v1/lineage", bytes.NewReader(event)).Close())
	}
}
