-- The order with which each buyer's spending reached 2,000.
SELECT buyer_id, order_id, placed_at, spent
FROM (
  SELECT o.buyer.id AS buyer_id, o.order_id, o.placed_at, o.payment.total AS total,
    sum(o.payment.total) OVER (PARTITION BY o.buyer.id ORDER BY o.placed_at, o.order_id) AS spent
  FROM orders o) r
WHERE spent >= 2000 AND spent - total < 2000
