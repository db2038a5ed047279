-- Times of day, intervals, UUIDs and enums
SELECT (t::time + INTERVAL '7 hours')::text, t::time <= '09:30', hour(t::time), DATE '2024-01-01' + t::time FROM times
SELECT (t::time - '9:30:00')::text, (t::time - '90 minutes')::text FROM times
SELECT '1 mon' + day::timestamp, '36 hours' + day::timestamp FROM orders
SELECT id, age(day, DATE '2020-02-29')::text, (day + age(day, DATE '2020-02-29')), extract(year FROM age(day, DATE '2020-02-29')) FROM orders
SELECT max(i)::text, min(i)::text, count(DISTINCT i), count(*) FILTER (i > '3 days') FROM (VALUES (INTERVAL '2 days'), (INTERVAL '10 days'), (INTERVAL '1 month'), (INTERVAL '30 days'), (INTERVAL '300 years')) v (i)
SELECT (INTERVAL '1 month' + INTERVAL '36 hours')::text, (INTERVAL '1 year' / 5)::text, (-to_months(14))::text, hour(INTERVAL '36 hours')
SELECT shop, avg(to_months(pieces))::text FROM orders GROUP BY shop
SELECT i::text, (SELECT count(*) FROM orders WHERE day + i = DATE '2024-02-29') FROM (VALUES (INTERVAL '1 month'), (INTERVAL '59 days')) v (i)
SELECT u, u = 'F0000000-0000-4000-8000-00000000000B', u IN ('f000000000004000800000000000000b', NULL) FROM (SELECT unnest(['f0000000-0000-4000-8000-00000000000b', NULL]::uuid[]) AS u)
SELECT '01' IN (id + 5, '1'), '9:30:00' IN (to_days(id), '09:30'), '2024-1-1' NOT IN (DATE '2020-01-01', '2024-01-01') FROM shops
SELECT upper(e), e < 'high'::enum('low', 'medium', 'high') FROM (SELECT unnest(['high', 'low', 'medium'])::enum('low', 'medium', 'high') AS e) ORDER BY e
SELECT TRY_CAST(note AS uuid), TRY_CAST(note AS interval)::text, TRY_CAST(id - 3 AS utinyint), round((id / 7)::numeric, 2), note::char(20) FROM orders
SELECT s.i::text, s.l[2]::text, s::text, coalesce(s.l[3], '12:00')::text FROM (SELECT {'i': to_years(id), 'l': [TIME '09:30', TIME '23:00']} AS s FROM shops)
-- Nested values compare, group, sort and join
SELECT id FROM carts ORDER BY tags DESC, sizes, id
SELECT tags::text, count(*), max(sizes)::text FROM (FROM carts UNION ALL FROM carts) GROUP BY ROLLUP (tags)
SELECT a.id, b.id FROM carts a JOIN carts b ON a.items = b.items OR a.sizes < b.sizes
SELECT a.id, b.id FROM carts a LEFT JOIN carts b USING (buyer)
SELECT l::text FROM (SELECT [shop, pieces] AS l FROM orders EXCEPT ALL SELECT [1, 2])
SELECT id, count(*) OVER (PARTITION BY [shop, pieces]), rank() OVER (ORDER BY {'a': shop, 'b': day}), [shop] IN (SELECT [id] FROM shops) FROM orders
SELECT shop, array_agg(day ORDER BY id)::text, list(DISTINCT amount ORDER BY amount)::text, array_agg({'n': note, 'd': day} ORDER BY id)[1].d FROM orders GROUP BY shop
SELECT json_object('id', id, 'days', [day])::text, MAP {day: id}[day], '[1, 2]'::int[] = [1, pieces] FROM orders WHERE day IS NOT NULL
SELECT format('{} costs {:>8.2f}, {{{:,}}}', note, amount, id * 1000000), printf('%05d %-8s|%x %%', -id, note, id + 9) FROM orders
SELECT unnest(generate_series(day, day + 70, INTERVAL '1 month')) FROM orders
SELECT id, hour(id * INTERVAL '30 hours' + INTERVAL '1 month'), day + INTERVAL '1' DECADE, day + INTERVAL '2 hrs', day + INTERVAL '1.0' DAY FROM orders
SELECT (MAP {TIMESTAMP '2024-01-01 10:00:00': 1})['2024-01-01 10:00:00'], (MAP {1.0: 'a'})[1], epoch(avg(to_hours(id))) FROM orders

-- Values that are used more than once
SELECT nullif(nullif(nullif(nullif(nullif(nullif(nullif(nullif(nullif(nullif(nullif(pieces, 1), 12), 13), 14), 15), 16), 17), 18), 19), 20), 2) FROM orders;
SELECT pieces AS a0, if(a0 > 1, a0 - 1, a0) AS a1, if(a1 > 1, a1 - 1, a1) AS a2, if(a2 > 1, a2 - 1, a2) AS a3, if(a3 < 1, a3 + 1, a3) AS a4, if(a4 < 1, a4 + 1, a4) AS a5, if(a5 < 1, a5 + 1, a5) AS a6, if(a6 = 0, NULL, 12 % a6) AS a7 FROM orders;
-- The CASE stops DuckDB from moving the repeated cast out of try.
SELECT CASE WHEN note IS NOT NULL THEN try(nullif(nullif(nullif(nullif(nullif(nullif(note::int, 1), 2), 3), 4), 5), 6)) END FROM orders;

-- Conversions that must not pass through another type
SELECT list_contains('["1"]'::json::int[], 1), 0.1::real::text, INTERVAL '36 hours'::text, 12.5::float8::decimal(38, 18), TRY_CAST(9000000000000000000 AS hugeint);
SELECT TRY_CAST('2024-2-9' AS date), TRY_CAST('2024/02/09' AS date), ('2024-02-29 23:11:12-0' || id)::date, '0x1F'::int, epoch('2014-10-26 00:59:59 Europe/Moscow'::timestamptz) FROM orders WHERE id < 3;
SELECT json_extract_string('{"a":[5,6,7]}', concat('$.a[', id, ']')), json_extract_string('{"a":[5]}', '/a/0'), coalesce(18446744073709551615::ubigint, 0)::text FROM orders;

-- Rows, lists of subqueries, computed series and regressions
SELECT to_json(o)::text FROM (SELECT id, pieces FROM orders) o;
SELECT id, array_to_string(ARRAY(SELECT id FROM orders WHERE shop = s.id ORDER BY id DESC), ',') FROM shops s;
SELECT id, g FROM orders, generate_series(1, pieces) n(g) WHERE note COLLATE "C" > 'a';
SELECT regr_count(amount, pieces), regr_slope(amount, pieces), regr_intercept(amount, pieces), regr_r2(amount, pieces), regr_sxy(amount, pieces) FROM orders;
SELECT count(DISTINCT uuid()), count(DISTINCT random()), bool_and(random() BETWEEN 0 AND 1), count(*) FILTER (random() = random()) FROM range(5000);

SELECT id, count(*) OVER (ORDER BY make_time(id, 0, 0) RANGE INTERVAL 1 HOUR PRECEDING) FROM orders;

-- Edges of functions and casts
SELECT shop, quantile_cont(pieces, [0.25, 0.5])::text, quantile_disc(day, [0, 1])::text, (percentile_cont([0.9]::double[]) WITHIN GROUP (ORDER BY id))::text FROM orders GROUP BY shop
SELECT quantile_cont(id, [0.5]) IS NULL FROM orders WHERE id < 0
SELECT avg(t)::text, sum(DISTINCT u ORDER BY u)::bigint FROM (VALUES (TIME '09:00', 1::ubigint), (TIME '24:00', 2::ubigint)) v (t, u)
SELECT log(b, x), try(log(b - 1, x)) FROM (VALUES (NULL, 0), (2, 8), (0, NULL)) v (b, x)
SELECT TRY_CAST(i AS decimal(38,36)) IS NULL, printf('%,.0f', 9007199254740993 + i) FROM (VALUES (127), (-128), (99)) v (i)
SELECT TRY_CAST('{"a":1,"b":2}'::json AS struct(b int, c int))::text, year('1111-11-11 (bc)'::date), ($$[\"a\", b]$$::text[])[1]
SELECT '[{"a": "\""}, "b\,"c]'::text[]::text, list_intersect(sizes, nullif([1], [1]))::text, map_extract(MAP {1: 2}, nullif(id, 1))::text, printf('%x %b', -id, id), format('{:x}', -id) FROM carts
SELECT (to_json(l::real[])->>0)::double FROM (SELECT [16777217, id] AS l FROM shops)
SELECT r = 1e-1, 1e-1 < r, r IN (1e-1, 5e-324), r = 5e-1 FROM (VALUES (0.1::real), (0::real), (0.5::real)) v (r)
SELECT TRY_CAST({'a': note, 'b': {'c': id * 100}} AS struct(a int, b struct(c tinyint)))::text FROM orders
SELECT TRY_CAST(x AS decimal(38,0)) IS NULL, TRY_CAST(x AS decimal(23,0)) IS NULL, (INTERVAL '1 month' / (x * 'inf'::double))::text FROM (VALUES (-1e38), (1e23), (1e22)) v (x)
