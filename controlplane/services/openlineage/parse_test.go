package openlineage

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
)

var now = time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)

func payloadOf(text string) (*postPayload, error) {
	e, err := parse([]byte(text))
	if err != nil {
		return nil, err
	}
	p := &postPayload{Herd: "h", ownNamespace: "runink://c/h"}
	return p, p.read(e, now)
}

func TestEventsWithoutARun(t *testing.T) {
	p, err := payloadOf(`{"eventTime": "2026-03-01T02:00:00.5", "dataset": {"namespace": "s3a://lake", "name": "/orders/", "facets": {
		"schema": {"fields": [{"name": "buyer", "type": "struct", "fields": [{"name": "mail", "type": "string"}]}]},
		"tags": {"tags": [{"key": "gold", "value": true}, {"key": "tier", "value": 1}, {"key": "PII", "value": "email", "field": "buyer.mail"}]}}}}`)
	if err != nil {
		t.Fatal(err)
	}
	if r := p.Reports[0]; p.Run != nil || r.URI != "s3://lake/orders" || r.Fields[1].PII != "email" || strings.Join(r.About.Tags, " ") != "gold tier=1" || r.Time.Hour() != 2 {
		t.Errorf("a DatasetEvent was converted to %+v", p)
	}
	p, err = payloadOf(`{"eventTime": "2099-01-01T00:00:00Z", "job": {"namespace": "dbt", "name": "paid"}, "inputs": [{"namespace": "runink://c/h", "name": "out/a.csv"}]}`)
	if err != nil || p.Run.ID+p.Run.State != "" || p.Run.Inputs[0].URI != "file://out/a.csv" || !p.Run.Time.Equal(now) {
		t.Errorf("a JobEvent with a future timestamp was converted to %+v, %v", p, err)
	}
}

func FuzzEvent(f *testing.F) {
	data, err := os.ReadFile("testdata/shop.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := payloadOf(text)
		if err != nil {
			if !errors.Is(err, errs.Invalid) {
				t.Error(err)
			}
			return
		}
		for _, r := range p.Reports {
			if len(r.URI) > dataset.MaxURI {
				t.Errorf("a URI of %d bytes is too long for a key", len(r.URI))
			}
		}
	})
}

func TestTypeErrorReportsFieldPath(t *testing.T) {
	for field, event := range map[string]string{
		"outputs.0.outputFacets.outputStatistics.rowCount": `{"outputs": [{"outputFacets": {"outputStatistics": {"rowCount": "many"}}}]}`,
		"job.name": `{"job": {"name": 7}}`,
		"event":    `[]`,
	} {
		if _, err := payloadOf(event); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), ": "+field+": ") {
			t.Errorf("got %v, want the field %s", err, field)
		}
	}
}
