-- Buyers on a map with cells of five degrees.
SELECT floor(o.buyer.address.geo.lat / 5) AS lat_cell, floor(o.buyer.address.geo.lon / 5) AS lon_cell,
  count(DISTINCT o.buyer.id) AS buyers, sum(o.payment.total) AS total
FROM orders o
WHERE o.buyer.address.geo.lat BETWEEN 0 AND 60
GROUP BY 1, 2
ORDER BY 1, 2
