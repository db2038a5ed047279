-- A denormalized export of one quarter.
SELECT s.sale_id, d.full_date, coalesce(c.customer_name, 'guest') AS buyer, p.product_name, st.store_name || ', ' || upper(st.region) AS outlet,
  ch.channel_name, s.quantity, s.amount - coalesce(s.discount, 0) AS net
FROM sales s LEFT JOIN customers c ON c.customer_id = s.customer_id JOIN products p ON p.product_id = s.product_id
  JOIN stores st ON st.store_id = s.store_id JOIN channels ch ON ch.channel_id = s.channel_id JOIN dates d ON d.date_id = s.date_id
WHERE d.year_number = 2024 AND d.quarter_number = 2
