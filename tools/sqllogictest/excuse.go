package main

import (
	"context"
	"regexp"

	"github.com/runink/runink/tools/differential/exceptions"
)

// excuses holds the queries that show a deliberate difference on which PostgreSQL has no say, because it lacks a name or a type.
var excuses = []struct {
	exceptions.Exception
	query *regexp.Regexp
}{
	{exceptions.Unspecified, regexp.MustCompile(`(?i)\b(approx_count_distinct|random)\(|select current_timestamp;`)},
	{exceptions.ResultWidth, regexp.MustCompile(`(?i)^\s*select typeof\(`)},
	{exceptions.WideArithmetic, regexp.MustCompile(`(?i)select -\d+::\w+::u\w*int|e38::real|\btry\(\S+ [-+*] \S+\)`)},
	{exceptions.NullArgument, regexp.MustCompile(`(?i)\b(parse_(path|dirname|dirpath|filename)|regexp_extract|list_concat|array_to_string)\((.*, )?null\)`)},
	{exceptions.AsPostgres, regexp.MustCompile(`(?i)\bconcat\(blob|_hex\('\w*'\)::json|try_cast\('[^[:ascii:]]+' as blob|split_regex\(.*\|\)'\)|\bsubstring\(.*, -\d`)},
	// With a zone, DuckDB drops the sign of a year, and stops at its first day.
	{exceptions.OracleFault, regexp.MustCompile(`(year|decade)\(ts\), \w+\(ts::TIMESTAMP\)|era\(ts\), year\(ts\)|label = 'tsmin'`)},
	{exceptions.AsPostgres, regexp.MustCompile(`(?i)try_cast\('[\d/]+' as time\)`)},
	{exceptions.JSONText, regexp.MustCompile(`(?i)json_valid\('.*(,[]}]|: inf(inity)?})'\)`)},
}

// singlePrecision matches the type name that has double precision in PostgreSQL and in Runink.
var singlePrecision = regexp.MustCompile(`(?i)\bfloat\b`)

// excuse returns the exception that explains an answer that is not DuckDB's, or None. earlier holds the records before rec.
func (r *runner) excuse(ctx context.Context, earlier []record, rec *record, got table) (exceptions.Exception, error) {
	for _, e := range excuses {
		if e.query.MatchString(rec.sql) {
			return e.Exception, nil
		}
	}
	withDoubles, err := r.db.Query(singlePrecision.ReplaceAllString(rec.sql, "DOUBLE"))
	if err != nil && !isRefusal(err) {
		return exceptions.None, err
	}
	if err == nil && sameRows(got, withDoubles.Rows, rec.isOrdered()) {
		return exceptions.AsPostgres, nil
	}
	rows, err := r.askPostgres(ctx, earlier, rec)
	if err != nil && !isRefusal(err) {
		return exceptions.None, err
	}
	if err == nil && sameRows(got, rows, rec.isOrdered()) {
		return exceptions.AsPostgres, nil
	}
	return exceptions.None, nil
}

// askPostgres sets up those tables of a file that PostgreSQL understands, and runs a query.
func (r *runner) askPostgres(ctx context.Context, earlier []record, rec *record) (table, error) {
	if err := r.pg.reset(ctx); err != nil {
		return nil, err
	}
	for _, setup := range earlier {
		if !tableSetup.MatchString(setup.sql) || aboutServer.MatchString(setup.sql) || external.MatchString(setup.sql) {
			continue
		}
		if _, err := r.pg.query(ctx, setup.sql); err != nil && !isRefusal(err) {
			return nil, err
		}
	}
	return r.pg.query(ctx, rec.sql)
}
