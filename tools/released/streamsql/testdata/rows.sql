-- The input, in DuckDB's SQL. Rows 1 to 6 precede the checkpoint. The later rows repeat their values under other
-- keys, so a resumed run must find the stored groups and join keys. As a changing table, each id has its last row.
CREATE TABLE samples AS FROM (VALUES
  (1, true,  7,   2, 2.5,    0.5,   12.35,  ' Grüße, ab ', 'ab', '12', '2024-02-29 23:11:12.345678', [3, 1, 2, 3], ['b', 'a']),
  (2, false, -13, 3, -7.25,  0.125, -0.5,   'abc_%d',      'c',  '-3', '1999-12-31 00:00:00',        [5, NULL],    ['ab', NULL]),
  (3, true,  0,   1, 100.75, 0.75,  99.99,  '',            'x',  '0',  '2021-01-03 12:30:59',        [],           []),
  (4, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
) v(sample, b, i, n, f, p, d, s, u, digits, stamp, li, ls);

CREATE TABLE rows AS SELECT
  seq::BIGINT AS seq, id::BIGINT AS id, k::BIGINT AS k, TIMESTAMPTZ '2024-05-01 10:00:00Z' + to_seconds(seq) AS "at",
  b, i::BIGINT AS i, n::BIGINT AS n, f::DOUBLE AS f, p::DOUBLE AS p, f::REAL AS r, d::DECIMAL(9, 2) AS d, d::DECIMAL(30, 8) AS wide,
  s, u, digits, stamp, stamp::DATE AS dt, stamp::TIMESTAMP AS ts, stamp::TIMESTAMPTZ AS tz,
  i::TINYINT AS i8, i::SMALLINT AS i16, i::INTEGER AS i32, n::UTINYINT AS u8, n::USMALLINT AS u16, n::UINTEGER AS u32,
  18446744073709551610::UBIGINT + n::UBIGINT AS u64, (d * 1e24::DECIMAL(25, 0))::DECIMAL(38, 2) AS huge,
  (['nan', '-inf', '-0.0'][n])::DOUBLE AS special, stamp::TIMESTAMP_MS AS ts_ms, stamp::TIMESTAMP_NS AS ts_ns,
  stamp::TIMESTAMP::TIME AS clock, to_months(n) + to_days(n) + to_seconds(n) AS span, md5(s)::UUID AS uid,
  '\xFF'::BLOB || encode(u) AS bin, u::ENUM('x', 'c', 'ab') AS category,
  li::BIGINT[] AS li, ls, [f::DOUBLE, p] AS lf, [b, true] AS lb, [d::DECIMAL(9, 2)] AS ld, [stamp::DATE] AS ldt, [li::BIGINT[], [1]] AS ll,
  {'a': i::BIGINT, 'b': u, 'c': {'d': d::DECIMAL(9, 2), 'ts': stamp::TIMESTAMP}} AS st, [{'a': n::BIGINT, 'b': s}] AS lst,
  MAP {'x': i::BIGINT, 'y': 1} AS m, json_object('a', i, 'b', u, 'l', li) AS j
FROM (VALUES (1, 1, 1, 1), (2, 2, 2, 2), (3, 3, 3, 3), (4, 4, 4, 4), (5, 5, 1, 2), (6, 6, 2, 1),
  (7, 7, 3, 1), (8, 5, 4, 3), (9, 6, 1, 4), (10, 8, 5, 2), (11, 9, 1, 3), (12, 10, 2, 1)) v(seq, id, k, sample)
JOIN samples USING (sample) ORDER BY seq;

CREATE VIEW flat AS SELECT seq, id, k, "at", b, i, f, d, s, dt, ts, tz, clock, uid, strftime(dt, '%m/%d/%Y') AS american FROM rows;
CREATE VIEW documents AS SELECT seq, id, k, "at", b, i, f, d, s, dt, ts, tz, clock, uid, li, ls, lf, lb, ll, st, lst FROM rows;

COPY (FROM rows WHERE seq <= 6) TO '1.parquet';
COPY (FROM rows WHERE seq > 6) TO '2.parquet';
COPY (FROM flat WHERE seq <= 6) TO '1.csv';
COPY (FROM flat WHERE seq > 6) TO '2.csv';
COPY (FROM documents WHERE seq <= 6) TO '1.jsonl' (FORMAT json);
COPY (FROM documents WHERE seq > 6) TO '2.jsonl' (FORMAT json);
