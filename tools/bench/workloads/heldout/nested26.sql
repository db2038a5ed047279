-- Late shipments by month and carrier.
SELECT date_trunc('month', o.placed_at) AS order_month, o.shipping.carrier AS carrier, count(*) AS shipments,
  count(*) FILTER (WHERE o.shipping.shipped_at > o.placed_at + INTERVAL '3 days') AS late, sum(o.shipping.fee) AS fees
FROM orders o
WHERE o.shipping.carrier IS NOT NULL
GROUP BY 1, 2
ORDER BY 1, 2
