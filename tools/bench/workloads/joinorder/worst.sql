-- The facts are on the right side of a join, and the most selective dimensions come last.
SELECT c.segment, su.country, ch.channel_name, pr.medium, sum(s.amount) AS revenue
FROM channels ch
  JOIN sales s ON ch.channel_id = s.channel_id
  JOIN suppliers su ON su.supplier_code = s.supplier_code
  JOIN customers c ON c.customer_id = s.customer_id
  JOIN promotions pr ON pr.promotion_id = s.promotion_id
  JOIN stores st ON st.store_id = s.store_id
  JOIN products p ON p.product_id = s.product_id
  JOIN dates d ON d.date_id = s.date_id
WHERE d.year_number = 2024 AND d.quarter_number = 4 AND p.category = 'Toys' AND st.region = 'North'
GROUP BY 1, 2, 3, 4
ORDER BY 1, 2, 3, 4
