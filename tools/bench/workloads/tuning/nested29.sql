-- Use of tags.
SELECT tag, count(*) AS uses, count(DISTINCT buyer_id) AS buyers
FROM (SELECT unnest(o.tags) AS tag, o.buyer.id AS buyer_id FROM orders o) t
GROUP BY tag
ORDER BY tag
