-- Risky payments to review.
SELECT o.order_id, o.buyer.email AS email, o.payment.total AS total, array_length(o.items, 1) AS lines, o.shipping.note AS note
FROM orders o
WHERE o.payment.risk.flagged OR o.payment.risk.score > 0.95 AND o.buyer.tier = 'basic'
ORDER BY total DESC, o.order_id
LIMIT 200
