package controlplane

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers"
)

// BenchmarkAnnotations measures API queries for annotations that are stored in PostgreSQL.
func BenchmarkAnnotations(b *testing.B) {
	ctx, settings := gobench.Setup(b)
	db := servers.StartPostgres(struct{ servers.Owner }{b}) // With b itself, -short would skip the benchmark.
	c, err := devcluster.StartServer(ctx, settings)
	gobench.Must(b, err)
	b.Cleanup(func() { gobench.Must(b, c.Stop()) })
	_, err = c.CLI.Run(ctx, "herd", "put", measure.Herd)
	gobench.Must(b, err)
	a := &annotationBench{
		api: v1.NewAnnotationServiceClient(c.API), random: rand.New(rand.NewPCG(1, 2)), begin: time.Now().Add(-time.Hour),
		rows: measure.Pick(settings, 10_000, 200), apiBatches: 10, batches: measure.Pick(settings, 1000, 20),
	}
	gobench.Must(b, a.fill(ctx, db))
	a.measure(ctx, b)
}

// annotationBench generates and queries equally sized batches of annotations. The first few batches are added
// through the API. The remaining batches are copied from those inside the database.
type annotationBench struct {
	api                       v1.AnnotationServiceClient
	random                    *rand.Rand
	rows, apiBatches, batches int
	begin                     time.Time
}

func annotatedDataset(batch int) string { return fmt.Sprintf("s3://lake/tickets-%d.parquet", batch%10) }

// copyBatches creates older copies of the ten batches that were added through the API. Each copy belongs to a
// different run, is an hour older than the previous copy, and refers to different records.
const copyBatches = `
UPDATE runink_annotation_batches SET run = 'run0';
CREATE TEMPORARY TABLE added AS SELECT * FROM runink_annotations;
INSERT INTO runink_annotation_batches SELECT batch + n * 3600000000000, herd, 'run' || n, pipeline, author, digest, labels,
	first - n * interval '1 hour', last - n * interval '1 hour', lowest, highest FROM runink_annotation_batches, generate_series(1, %[1]d) n;
INSERT INTO runink_annotations SELECT batch + n * 3600000000000, line, "timestamp" - n * interval '1 hour', confidence_score, confidence_origin,
	annotation_type, annotation_value, source_model, prompt_reference, step, kind, dataset, "column", record || '-' || n, subjects
	FROM generate_series(1, %[1]d) n, LATERAL (SELECT * FROM added WHERE n > 0 OFFSET 0) a;
ANALYZE`

func (a *annotationBench) fill(ctx context.Context, db *servers.Postgres) error {
	url := "postgres://" + db.User + "@" + db.Address + "/postgres?sslmode=require"
	if _, err := a.api.SetStore(ctx, &v1.SetAnnotationStoreRequest{Url: url, Password: db.Password}); err != nil {
		return err
	}
	for batch := range a.apiBatches {
		req := &v1.AddAnnotationsRequest{Herd: measure.Herd}
		for i := range a.rows {
			req.Annotations = append(req.Annotations, &v1.Annotation{
				AnnotationType: []string{"classification", "summary", "entities"}[batch%3], SourceModel: fmt.Sprint("local:model", batch%4),
				AnnotationValue: fmt.Sprintf(`{"topic":"topic %d"}`, a.random.IntN(20)), ConfidenceScore: new(1 - a.random.Float64()*a.random.Float64()),
				PromptReference: fmt.Sprintf("sha256:%064d", batch%5), Timestamp: timestamppb.New(a.begin.Add(time.Duration(i) * time.Millisecond)),
				AnnotatedDataRef: &v1.AnnotatedData{Kind: "record", Dataset: annotatedDataset(batch), Record: fmt.Sprint("id=", batch*a.rows+i)},
			})
		}
		if _, err := a.api.Add(ctx, req); err != nil {
			return err
		}
	}
	for waiting := true; waiting; time.Sleep(100 * time.Millisecond) {
		s, err := a.api.GetStore(ctx, &v1.GetAnnotationStoreRequest{})
		if err != nil || s.Problem != "" {
			return errors.Join(err, errors.New(s.GetProblem()))
		}
		waiting = s.Embedded > 0
	}
	conn, err := pgx.Connect(ctx, url+"&password="+db.Password)
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, fmt.Sprintf(copyBatches, a.batches/a.apiBatches-1))
	return errors.Join(err, conn.Close(ctx))
}

func (a *annotationBench) measure(ctx context.Context, b *testing.B) {
	randomOlderCopy := func() int { return 1 + a.random.IntN(a.batches/a.apiBatches-1) }
	run := func() string { return fmt.Sprint("run", randomOlderCopy()) }
	for _, q := range []struct {
		name   string
		filter func() *v1.AnnotationFilter
	}{
		{"newest", func() *v1.AnnotationFilter { return nil }},
		{"run", func() *v1.AnnotationFilter { return &v1.AnnotationFilter{Run: run()} }},
		{"type-and-model", func() *v1.AnnotationFilter {
			return &v1.AnnotationFilter{AnnotationType: "summary", SourceModel: "local:model3"}
		}},
		{"record", func() *v1.AnnotationFilter {
			id := a.random.IntN(a.apiBatches * a.rows)
			return &v1.AnnotationFilter{AnnotatedDataRef: &v1.AnnotatedData{Dataset: annotatedDataset(id / a.rows), Record: fmt.Sprint("id=", id, "-", randomOlderCopy())}}
		}},
		{"dataset-and-time", func() *v1.AnnotationFilter {
			since := a.begin.Add(-time.Duration(randomOlderCopy()) * time.Hour)
			ref := &v1.AnnotatedData{Dataset: annotatedDataset(a.random.IntN(a.apiBatches))}
			return &v1.AnnotationFilter{AnnotatedDataRef: ref, Since: timestamppb.New(since), Until: timestamppb.New(since.Add(time.Hour))}
		}},
		{"low-confidence", func() *v1.AnnotationFilter { return &v1.AnnotationFilter{Run: run(), BelowConfidence: new(0.2)} }},
	} {
		gobench.Latency(b, q.name, func(b *testing.B) {
			resp, err := a.api.List(ctx, &v1.ListAnnotationsRequest{Herd: measure.Herd, Filter: q.filter()})
			gobench.Must(b, err)
			if len(resp.Annotations) == 0 {
				b.Fatal("the query returned no annotations")
			}
		})
	}
}
