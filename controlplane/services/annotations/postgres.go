package annotations

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/data/annotation"
)

// schema creates the tables. They need few indexes, because a query selects batches by their summaries and then
// reads the rows by primary key. annotation_value has type json rather than jsonb, because jsonb would reorder keys
// and reject \u0000.
const schema = `
CREATE TABLE IF NOT EXISTS runink_annotation_batches (
	batch bigint PRIMARY KEY, herd text NOT NULL, run text NOT NULL, pipeline text NOT NULL, author text NOT NULL,
	digest text NOT NULL, labels text[], first timestamptz, last timestamptz, lowest float8, highest float8);
CREATE INDEX IF NOT EXISTS runink_annotation_batches_run ON runink_annotation_batches (run);
CREATE TABLE IF NOT EXISTS runink_annotations (
	batch bigint NOT NULL, line bigint NOT NULL, "timestamp" timestamptz NOT NULL, confidence_score float8,
	confidence_origin text NOT NULL, annotation_type text NOT NULL, annotation_value json NOT NULL, source_model text NOT NULL,
	prompt_reference text NOT NULL, step text NOT NULL, kind text NOT NULL, dataset text NOT NULL, "column" text NOT NULL,
	record text NOT NULL, subjects text[] NOT NULL, masked_record text, masked_value json, PRIMARY KEY (batch, line));
CREATE INDEX IF NOT EXISTS runink_annotations_record ON runink_annotations (hashtext(record), batch, line);
CREATE INDEX IF NOT EXISTS runink_annotations_masked ON runink_annotations (hashtext(masked_record)) WHERE masked_record IS NOT NULL`

// prepare creates the tables and looks up the given batch ID. It returns that ID if the database contains the batch,
// and 0 otherwise.
func (p *postgres) prepare(ctx context.Context, batch int64) (foundID int64, err error) {
	err = p.withConn(ctx, func(conn *pgconn.PgConn) error {
		if err := conn.Exec(ctx, schema).Close(); err != nil {
			return err
		}
		var q statement
		found := q.run(ctx, conn, "SELECT FROM runink_annotation_batches WHERE batch = "+q.arg(batch)).Read()
		if found.CommandTag.RowsAffected() > 0 {
			foundID = batch
		}
		return found.Err
	})
	return foundID, err
}

// statement collects the arguments of an SQL statement while the statement is being built.
type statement struct {
	args [][]byte
}

func (q *statement) arg(value any) string {
	q.args = append(q.args, appendText(make([]byte, 0, 32), value))
	return "$" + strconv.Itoa(len(q.args))
}

func (q *statement) run(ctx context.Context, conn *pgconn.PgConn, sql string) *pgconn.ResultReader {
	return conn.ExecParams(ctx, sql, q.args, nil, nil, nil)
}

var arrayEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// appendText appends a value in PostgreSQL's text format.
func appendText(dst []byte, value any) []byte {
	switch v := value.(type) {
	case time.Time:
		return v.UTC().AppendFormat(dst, "2006-01-02 15:04:05.999999Z")
	case []int64:
		return append(dst, strings.NewReplacer("[", "{", "]", "}", " ", ",").Replace(fmt.Sprint(v))...)
	case []string:
		dst = append(dst, '{')
		for i, s := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(append(append(dst, '"'), arrayEscapes.Replace(s)...), '"')
		}
		return append(dst, '}')
	}
	return fmt.Append(dst, value)
}

// where translates a filter into SQL conditions on the batch table (alias b) and the annotation table (alias a).
func (q *statement) where(f *filter) (batchCond, rowCond string) {
	b, a := []string{"true"}, []string{"a.batch = b.batch"}
	add := func(conds *[]string, enabled bool, condition string, value any) {
		if enabled {
			*conds = append(*conds, strings.ReplaceAll(condition, "?", q.arg(value)))
		}
	}
	add(&b, !slices.Contains(f.herds, ""), "b.herd = ANY(?)", f.herds)
	add(&b, f.run != "", "b.run = ?", f.run)
	add(&b, f.id.batch != 0, "b.batch = ?", f.id.batch)
	add(&b, f.after.batch != 0, "b.batch >= ?", f.after.batch)
	add(&b, f.labels() != nil, "(b.labels IS NULL OR b.labels @> ?)", f.labels())
	add(&a, f.id.line != 0, "a.line = ?", f.id.line)
	if f.after.line != 0 {
		a = append(a, "a.line > CASE b.batch WHEN "+q.arg(f.after.batch)+" THEN "+q.arg(f.after.line)+"::bigint ELSE 0 END")
	}
	for _, c := range [][2]string{
		{"annotation_type", f.typ},
		{"source_model", f.model},
		{"prompt_reference", f.prompt},
		{"kind", string(f.ref.Kind)},
		{"dataset", f.ref.Dataset},
		{`"column"`, f.ref.Column},
	} {
		add(&a, c[1] != "", "a."+c[0]+" = ?", c[1])
	}
	record := "hashtext(a.record) = hashtext(?) AND a.record = ?"
	if f.ref.Record != "" && len(f.masked) > 0 {
		record = "(hashtext(a.record) = hashtext(?) OR hashtext(a.masked_record) = hashtext(?) AND a.masked_record IS NOT NULL) AND " + q.visibleColumn(f, "record", "masked_record") + " = ?"
	}
	add(&a, f.ref.Record != "", record, f.ref.Record)
	if f.subject != nil {
		a = append(a, "(a.subjects && "+q.arg(f.subject.Names)+" OR string_to_array(a.record, ',') && "+q.arg(f.subject.Keys)+")")
	}
	add(&b, !f.since.IsZero(), "b.last >= ?", f.since)
	add(&a, !f.since.IsZero(), `a."timestamp" >= ?`, f.since)
	add(&b, !f.until.IsZero(), "b.first < ?", f.until)
	add(&a, !f.until.IsZero(), `a."timestamp" < ?`, f.until)
	if f.minConfidence != nil {
		add(&b, true, "b.highest >= ?", *f.minConfidence)
		add(&a, true, "a.confidence_score >= ?", *f.minConfidence)
	}
	if f.belowConfidence != nil {
		add(&b, true, "b.lowest < ?", *f.belowConfidence)
		add(&a, true, "a.confidence_score < ?", *f.belowConfidence)
	}
	return strings.Join(b, " AND "), strings.Join(a, " AND ")
}

// visibleColumn returns the SQL expression for a column. In herds where the caller may not read personal data, the
// expression yields the masked value.
func (q *statement) visibleColumn(f *filter, column, masked string) string {
	if len(f.masked) == 0 {
		return "a." + column
	}
	return fmt.Sprintf("coalesce(CASE WHEN b.herd = ANY(%s) THEN a.%s END, a.%s)", q.arg(f.masked), masked, column)
}

// selectFormat is the format string for the SELECT clause. Its two %s verbs are replaced with the expressions for
// the record key and the value.
const selectFormat = `SELECT b.herd, b.run, b.pipeline, b.author, a.confidence_origin, a.annotation_type, a.source_model, a.prompt_reference,
	a.step, a.dataset, a."column", %s, a.kind, %s, b.batch, a.line,
	(extract(epoch FROM a."timestamp") * 1000000)::bigint, a.confidence_score, a.masked_record, a.masked_value`

// each is like store.each, but skips the batches in except and the batches that are waiting to be purged.
func (p *postgres) each(ctx context.Context, f *filter, except []int64, pendingPurges []purge, limit int, fn func(*row) bool) error {
	var q statement
	batchCond, rowCond := q.where(f)
	if len(except) > 0 {
		batchCond += " AND b.batch <> ALL(" + q.arg(except) + ")"
	}
	for _, x := range pendingPurges {
		batchCond += " AND NOT (b.herd = " + q.arg(x.Herd) + " AND b.batch >= " + q.arg(x.From) + ")"
	}
	// The subqueries force the planner to scan the batches in order and stop at the limit. A query by record key
	// uses the record index instead.
	from := fmt.Sprintf(`(SELECT * FROM runink_annotation_batches b WHERE %s ORDER BY batch OFFSET 0) b,
		LATERAL (SELECT * FROM runink_annotations a WHERE %s ORDER BY line LIMIT %d) a`, batchCond, rowCond, limit)
	if f.ref.Record != "" {
		from = "runink_annotation_batches b, runink_annotations a WHERE " + batchCond + " AND " + rowCond
	}
	columns := fmt.Sprintf(selectFormat, q.visibleColumn(f, "record", "masked_record"), q.visibleColumn(f, "annotation_value", "masked_value"))
	return p.withConn(ctx, func(conn *pgconn.PgConn) (err error) {
		rows := q.run(ctx, conn, fmt.Sprintf("%s FROM %s ORDER BY b.batch, a.line LIMIT %d", columns, from, limit))
		for more := true; more && rows.NextRow(); {
			var r *row
			r, err = scanRow(rows.Values())
			more = err == nil && fn(r)
		}
		_, endErr := rows.Close()
		return errors.Join(err, endErr)
	})
}

// scanRow decodes one result row of selectFormat.
func scanRow(values [][]byte) (*row, error) {
	r := &row{batch: &batch{}}
	stringFields := []*string{
		&r.batch.Herd, &r.batch.Run, &r.batch.Pipeline, &r.batch.Author, &r.ConfidenceOrigin, &r.Type, &r.SourceModel, &r.Prompt,
		&r.Step, &r.Ref.Dataset, &r.Ref.Column, &r.Ref.Record,
	}
	for i, s := range stringFields {
		*s = string(values[i])
	}
	values = values[len(stringFields):]
	r.Ref.Kind, r.Value = annotation.Kind(values[0]), slices.Clone(values[1])
	var micros int64
	var err error
	for i, n := range []*int64{&r.batch.ID, &r.line, &micros} {
		if *n, err = strconv.ParseInt(string(values[2+i]), 10, 64); err != nil {
			return nil, err
		}
	}
	r.Time = time.UnixMicro(micros).UTC()
	r.Masked = annotation.Masked{Record: string(values[6]), Value: slices.Clone(values[7])}
	if values[5] != nil {
		r.Confidence = new(float64)
		*r.Confidence, err = strconv.ParseFloat(string(values[5]), 64)
	}
	return r, err
}

func (p *postgres) remove(ctx context.Context, f *filter, counted []int64) (removed int64, err error) {
	var q statement
	batchCond, rowCond := q.where(f)
	sql := "WITH gone AS (DELETE FROM runink_annotations a USING runink_annotation_batches b WHERE " + batchCond + " AND " + rowCond +
		" RETURNING a.batch) SELECT count(*) FROM gone WHERE batch <> ALL(" + q.arg(counted) + ")"
	err = p.withConn(ctx, func(conn *pgconn.PgConn) error {
		result := q.run(ctx, conn, sql).Read()
		if result.Err != nil {
			return result.Err
		}
		removed, err = strconv.ParseInt(string(result.Rows[0][0]), 10, 64)
		return err
	})
	return removed, err
}

// copyIn writes a batch to the database in one transaction. If the database already has the batch with the same
// digest, the batch is not rewritten, because that would bring back any rows that were deleted from the database in
// the meantime. If two leaders move the same batch, the upsert makes one wait for the other.
func (p *postgres) copyIn(ctx context.Context, h *service.Host, b *batch) error {
	return p.withConn(ctx, func(conn *pgconn.PgConn) error {
		if err := conn.Exec(ctx, "BEGIN").Close(); err != nil {
			return err
		}
		var q statement
		claim, err := q.run(ctx, conn, fmt.Sprintf(`INSERT INTO runink_annotation_batches AS b VALUES (%s, %s, %s, %s, %s, %s)
			ON CONFLICT (batch) DO UPDATE SET digest = excluded.digest WHERE b.digest <> excluded.digest`,
			q.arg(b.ID), q.arg(b.Herd), q.arg(b.Run), q.arg(withoutNUL(b.Pipeline)), q.arg(withoutNUL(b.Author)), q.arg(b.contentID()))).Close()
		if err == nil && claim.RowsAffected() > 0 {
			err = copyRows(ctx, conn, h, b)
		}
		if err != nil {
			return err
		}
		return conn.Exec(ctx, "COMMIT").Close()
	})
}

func copyRows(ctx context.Context, conn *pgconn.PgConn, h *service.Host, b *batch) error {
	if err := conn.Exec(ctx, fmt.Sprint("DELETE FROM runink_annotations WHERE batch = ", b.ID)).Close(); err != nil {
		return err
	}
	s := newSummary()
	in, out := io.Pipe()
	readerDone := make(chan struct{})
	go func() {
		defer close(readerDone)
		w := bufio.NewWriterSize(out, 64<<10)
		_, err := readBatch(ctx, h, b, func(r *row, _ []byte) bool {
			if r == nil {
				return true
			}
			s.add(r)
			return writeRow(w, r) == nil // A write error is reported by Flush below.
		})
		out.CloseWithError(errors.Join(err, w.Flush()))
	}()
	_, err := conn.CopyFrom(ctx, in, "COPY runink_annotations FROM STDIN")
	in.CloseWithError(io.ErrClosedPipe)
	<-readerDone
	if err != nil {
		return err
	}
	var q statement
	labels := "NULL"
	if !s.labelsOverflow {
		labels = q.arg(s.labels)
	}
	_, err = q.run(ctx, conn, fmt.Sprintf("UPDATE runink_annotation_batches SET (labels, first, last, lowest, highest) = (%s, %s, %s, %s, %s) WHERE batch = %s",
		labels, q.arg(s.first), q.arg(s.last), q.arg(s.lowest), q.arg(s.highest), q.arg(b.ID))).Close()
	return err
}

var copyEscapes = strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\r", `\r`)

// writeRow writes one row in the text format of COPY.
func writeRow(w *bufio.Writer, r *row) error {
	var confidence any = `\N`
	if r.Confidence != nil {
		confidence = *r.Confidence
	}
	line := w.AvailableBuffer()
	for _, value := range []any{r.batch.ID, r.line, r.Time, confidence} {
		line = append(appendText(line, value), '\t')
	}
	for _, text := range []string{
		r.ConfidenceOrigin, r.Type, string(r.Value), r.SourceModel, r.Prompt, r.Step, string(r.Ref.Kind), r.Ref.Dataset, r.Ref.Column,
		r.Ref.Record, string(appendText(nil, r.Subjects)),
	} {
		line = append(append(line, copyEscapes.Replace(text)...), '\t')
	}
	for _, text := range []string{r.Masked.Record, string(r.Masked.Value)} {
		line = append(append(line, cmp.Or(copyEscapes.Replace(text), `\N`)...), '\t')
	}
	line[len(line)-1] = '\n'
	_, err := w.Write(line)
	return err
}
