-- The customers whose spending grew most.
WITH yearly AS (
  SELECT c.customer_id, c.customer_name, d.year_number, sum(s.amount) AS spent
  FROM customers c JOIN sales s ON s.customer_id = c.customer_id JOIN dates d ON d.date_id = s.date_id
  GROUP BY 1, 2, 3)
SELECT b.customer_id, b.customer_name, b.spent - a.spent AS growth
FROM yearly a JOIN yearly b ON a.customer_id = b.customer_id
WHERE a.year_number = 2023 AND b.year_number = 2024 AND b.spent > a.spent
ORDER BY growth DESC, b.customer_id
LIMIT 100
