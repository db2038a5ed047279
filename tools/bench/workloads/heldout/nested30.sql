-- Cities that order gifts and fragile goods.
SELECT city, tag, count(*) AS uses, avg(total) AS mean_total
FROM (SELECT o.buyer.address.city AS city, o.payment.total AS total, unnest(o.tags) AS tag FROM orders o) t
WHERE tag IN ('gift', 'fragile')
GROUP BY 1, 2
ORDER BY uses DESC, 1, 2
LIMIT 40
