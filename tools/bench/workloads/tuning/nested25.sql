-- Payments by country and kind.
SELECT o.buyer.address.country AS country, o.payment.kind AS kind, count(*) AS placed, sum(o.payment.total) AS total, avg(o.payment.risk.score) AS risk
FROM orders o
WHERE o.status <> 'cancelled'
GROUP BY 1, 2
ORDER BY 1, 2
