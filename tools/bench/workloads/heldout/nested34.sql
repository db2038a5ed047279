-- Parcels by weight class.
WITH parcels AS (
  SELECT order_id, carrier, sum(t.item.quantity * t.item.details.grams) AS grams
  FROM (SELECT o.order_id, o.shipping.carrier AS carrier, unnest(o.items) AS item FROM orders o WHERE o.placed_at >= TIMESTAMP '2024-07-01 00:00:00') t
  GROUP BY 1, 2)
SELECT carrier, CASE WHEN grams < 2000 THEN 'light' WHEN grams < 20000 THEN 'medium' ELSE 'heavy' END AS weight_class, count(*) AS shipments
FROM parcels
GROUP BY 1, 2
ORDER BY 1, 2
