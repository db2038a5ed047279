-- Revenue of items by category and tier.
SELECT p.category, o.buyer.tier AS tier, sum(t.item.quantity * t.item.price) AS revenue
FROM orders o CROSS JOIN unnest(o.items) AS t(item) JOIN products p ON p.product_id = t.item.product_id
GROUP BY 1, 2
ORDER BY 1, 2
