-- DuckDB's extensions of PostgreSQL's grammar
FROM shops
FROM shops SELECT city, id, WHERE id > 1 GROUP BY city, id,
FROM (FROM 'shops.parquet' WHERE shops.id < 3) s SELECT twice: id * 2, (FROM orders SELECT count(*) WHERE shop = s.id)
SELECT * EXCLUDE (note, day) REPLACE (pieces + 1 AS pieces) FROM orders
SELECT town FROM (SELECT * RENAME (city AS town) FROM shops)
SELECT * EXCLUDE (s.id) FROM orders o JOIN shops s ON s.id = o.shop
SELECT * EXCLUDE id, s.* EXCLUDE (open) FROM orders o JOIN shops s ON s.id = o.shop
SELECT id FROM orders QUALIFY row_number() OVER (PARTITION BY shop ORDER BY id DESC) = 1
SELECT shop, rank() OVER w AS r FROM orders GROUP BY shop WINDOW w AS (ORDER BY sum(amount)) QUALIFY r <= (SELECT 2)
SELECT count(*) FILTER (pieces > 1), 1 + 7 // 2, 7.5 // 2, 2 * 3 ** 2 FROM orders
SELECT id, day + INTERVAL (pieces) DAY, day + INTERVAL '2' WEEKS, day - INTERVAL 1 MONTH FROM orders
SELECT {'a': id, b: city,}.b, [1, 2,][2], id IN (1, 3,), id IN [2, 3] FROM shops
SELECT id, last_value(pieces IGNORE NULLS) OVER w, lag(pieces IGNORE NULLS) OVER w, lead(pieces, 1, -1 IGNORE NULLS) OVER w FROM orders WINDOW w AS (ORDER BY id)
SELECT id, city FROM shops UNION ALL BY NAME SELECT day, id AS "ID" FROM orders UNION BY NAME SELECT 'x' AS city
SELECT id FROM shops s SEMI JOIN orders o ON o.shop = s.id AND o.id > (SELECT min(id) FROM orders WHERE shop = s.id)
SELECT id FROM orders ORDER BY id LIMIT 1 + 2 OFFSET (SELECT min(id) FROM shops)
WITH RECURSIVE t AS (SELECT id FROM shops) FROM t
PIVOT orders ON shop IN (1, 2, NULL) USING sum(amount) GROUP BY pieces
PIVOT shops ON city IN (Oslo, 'Bergen'), open IN (true, false)
SELECT "1_total", second_n FROM orders PIVOT (round(sum(amount)) AS total, count(*) AS n FOR shop IN (1, 2 AS second) GROUP BY day)
UNPIVOT orders ON shop, pieces AS Number INTO NAME what VALUE how_many
FROM orders UNPIVOT INCLUDE NULLS (v FOR k IN (shop, amount)) u SELECT u.k, v, id
SELECT column_name, column_type FROM (DESCRIBE orders)
SELECT column_name, min, max, count, null_percentage FROM (SUMMARIZE orders)
SELECT column_name, min, count FROM (SUMMARIZE SELECT id FROM orders WHERE id < 0)
