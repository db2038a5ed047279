-- A lateral item within a join reads the items before the comma
SELECT s.id, o.id, x FROM shops s, orders o JOIN LATERAL (VALUES (s.id), (9)) v(x) ON o.shop = x
SELECT s.id, o.id, x FROM shops s, orders o LEFT JOIN LATERAL (SELECT s.id + o.id AS x) v ON x > 5
SELECT c.id, s.city FROM carts c, unnest(c.sizes) u(x) JOIN shops s ON s.id = x
-- An aggregate belongs to the innermost query whose columns it reads
SELECT (SELECT max(o.shop) FROM shops LIMIT 1) FROM orders o
SELECT shop FROM orders o GROUP BY shop HAVING EXISTS (SELECT 1 FROM shops s WHERE s.id = count(o.pieces))
SELECT shop, (SELECT (SELECT sum(o.id) + max(s.id)) FROM shops s) FROM orders o GROUP BY shop
SELECT shop, (SELECT grouping(shop)) FROM orders GROUP BY ROLLUP (shop)
