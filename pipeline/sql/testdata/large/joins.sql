-- Rows without a table.
SELECT * FROM (VALUES (1, 'a', DATE '2024-01-01'), (2.5, NULL, '2024-02-01'), (NULL, 'c', NULL)) t
SELECT * FROM (VALUES (NULL), (NULL)) t
SELECT count(*), sum(i) FROM generate_series(1, 10000, 3) t(i)
SELECT * FROM range(5, -4, -3)
SELECT count(*) FROM range(0)
SELECT * FROM generate_series(3, 3)
SELECT * FROM generate_series(TIMESTAMP '2024-01-15 06:00:00', TIMESTAMP '2024-05-15 05:00:00', INTERVAL '2 months')
SELECT * FROM range(TIMESTAMP '2024-01-15 06:00:00', TIMESTAMP '2024-01-18 06:00:00', INTERVAL '1 day')
-- Outer joins that are simplified or moved.
SELECT o.id, s.city FROM orders o LEFT JOIN shops s ON s.id = o.shop WHERE s.city <> 'Oslo'
SELECT o.id, s.city FROM orders o LEFT JOIN shops s ON s.id = o.shop WHERE s.city IS NULL OR o.id = 1
SELECT o.id, s.city FROM orders o LEFT JOIN shops s ON s.id = o.shop WHERE coalesce(s.city, 'x') <> 'Oslo'
SELECT o.id, s.city FROM orders o LEFT JOIN shops s ON s.id = o.shop WHERE NOT (s.id = 1 AND o.id = 1)
SELECT o.id, s.id FROM orders o FULL JOIN shops s ON s.id = o.shop WHERE s.id + 1 > 1
SELECT o.id, s.id FROM orders o FULL JOIN shops s ON s.id = o.shop WHERE o.id IN (1, 5)
SELECT o.id, s.id, p.id FROM orders o LEFT JOIN shops s ON s.id = o.shop AND o.id > 1 JOIN orders p ON p.shop IS NOT DISTINCT FROM s.id
SELECT a.id, b.id FROM orders a, orders b, shops s WHERE a.shop = s.id AND b.shop = s.id AND a.id = b.shop AND s.id < 3
-- Shared results.
WITH t AS (SELECT shop, sum(amount) AS total, count(*) AS n FROM orders GROUP BY shop) SELECT a.shop, b.n FROM t a LEFT JOIN t b ON a.shop = b.shop + 1 WHERE a.total < (SELECT max(total) FROM t)
WITH t AS (SELECT id, id AS again FROM orders ORDER BY id LIMIT 3), u AS (SELECT a.id, b.again FROM t a, t b) SELECT id FROM u UNION ALL SELECT again FROM u
-- DuckDB's kinds of join.
SELECT * FROM shops SEMI JOIN orders ON shop = shops.id
SELECT s.* FROM shops s ANTI /* unsold */ JOIN (WITH t AS (SELECT a.shop FROM orders a JOIN orders b USING (id)) SELECT * FROM t) o ON shop = s.id, orders
SELECT a.id, b.id FROM orders a ASOF JOIN orders b ON a.shop = b.shop AND a.id > b.id
SELECT o.id, s.id FROM orders o ASOF LEFT JOIN shops s ON o.pieces <= s.id
SELECT id, city FROM orders ASOF JOIN shops USING (id)
-- Range indexes. The first query omits null times, which DuckDB 1.5 matches with the latest version.
SELECT e.id, v.id FROM events e ASOF LEFT JOIN versions v ON e.kind = v.kind AND e.at >= v.since WHERE e.id < 3000 AND e.at IS NOT NULL
SELECT e.id, v.id FROM events e ASOF JOIN versions v ON v.since > e.at WHERE e.id < 3000
SELECT count(*), sum(e.id * v.id) FROM events e JOIN versions v ON e.kind = v.kind AND v.since <= e.at AND (e.at < v.until OR v.until IS NULL)
SELECT count(*), sum(e.id * v.id) FROM events e JOIN versions v ON v.since BETWEEN e.at - INTERVAL '1 second' AND e.at + INTERVAL '2 seconds'
SELECT count(*), count(a.id), sum(a.id * b.id) FROM versions a FULL JOIN versions b ON a.label < b.label AND a.price > b.id
SELECT count(*) FROM versions a WHERE NOT EXISTS (SELECT 1 FROM versions b WHERE b.id / 7 > a.price AND b.until < a.since)
-- Semi and anti joins that need only one candidate, or only the distinct ones.
SELECT id FROM versions a WHERE NOT EXISTS (SELECT 1 FROM versions b WHERE b.kind = a.kind AND b.since > a.since)
SELECT id FROM versions a WHERE EXISTS (SELECT 1 FROM versions b WHERE b.kind = a.kind AND b.until <= a.since - INTERVAL '4 minutes')
SELECT id FROM versions a WHERE NOT EXISTS (SELECT 1 FROM versions b WHERE b.label < a.label)
SELECT id FROM versions a WHERE EXISTS (SELECT 1 FROM versions b WHERE b.kind = a.kind AND (b.until IS NULL OR a.since < b.until))
SELECT id FROM versions a WHERE NOT EXISTS (SELECT 1 FROM versions b WHERE b.id * -0.5::double > (a.id - 3) * 0.5::double)
SELECT id FROM versions a WHERE NOT EXISTS (SELECT 1 FROM versions b WHERE b.price > a.price AND b.kind + a.kind = 3)
SELECT count(*) FROM events a WHERE NOT EXISTS (SELECT 1 FROM events b WHERE b.kind = a.kind AND b.version <> a.version)
SELECT count(*) FROM events a WHERE EXISTS (SELECT 1 FROM events b WHERE b.version IS DISTINCT FROM a.version AND b.version IS NULL)
-- Plans that need large tables.
SELECT v.id, (SELECT count(*) FROM events e WHERE e.version = v.id), (SELECT max(e.id) FROM events e WHERE e.version = v.id + 1) FROM versions v WHERE v.id < 9
SELECT count(*) FROM events e, versions v WHERE e.version = v.id AND v.id % 50 = 1 AND e.id < (SELECT avg(id) FROM events WHERE version = v.id)
SELECT v.id, count(e.id), count(e.version) FROM versions v LEFT JOIN events e ON e.version = v.id GROUP BY v.id
SELECT count(v.id), count(e.version), count(*) FROM versions v FULL JOIN events e ON e.version = v.id
SELECT id FROM versions v WHERE id < 30 AND NOT EXISTS (SELECT 1 FROM events e WHERE e.version = v.id AND e.kind <> v.kind)
SELECT v.kind, count(*), sum(e.id * 2), max(e.id), count(e.at) FROM events e JOIN versions v ON v.kind = e.kind AND v.id < 7 GROUP BY 1
SELECT v.label, count(*), count(e.at), sum(e.id) FROM versions v LEFT JOIN events e ON e.version = v.id GROUP BY 1
SELECT v.id, count(*), sum(coalesce(e.id, 1)) FROM versions v LEFT JOIN events e ON e.version = v.id GROUP BY 1
-- Floats of both widths.
SELECT count(*) FROM reals a JOIN reals b ON a.r = b.d
SELECT count(*) FROM reals WHERE r IN (SELECT d::real FROM reals)
SELECT count(*) FROM (SELECT r FROM reals EXCEPT SELECT r::real FROM reals) t
SELECT count(*) FROM (SELECT r FROM reals UNION SELECT d FROM reals) t
