-- The best-selling variants.
SELECT l.item.product_id AS product_id, l.item.details.colour AS colour, sum(l.item.quantity) AS units, max(l.item.price) AS top_price
FROM (SELECT unnest(items) AS item FROM orders WHERE status = 'delivered') l
GROUP BY 1, 2
ORDER BY units DESC, 1, 2
LIMIT 100
