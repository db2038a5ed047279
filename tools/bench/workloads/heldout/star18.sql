-- Customers who returned goods and bought nothing in the last year.
SELECT c.segment, c.country, count(*) AS lost, avg(2024 - c.birth_year) AS mean_age
FROM customers c
WHERE EXISTS (SELECT 1 FROM sales s WHERE s.customer_id = c.customer_id AND s.is_returned)
  AND NOT EXISTS (SELECT 1 FROM sales s JOIN dates d ON d.date_id = s.date_id WHERE s.customer_id = c.customer_id AND d.year_number = 2024)
GROUP BY 1, 2
ORDER BY 1, 2
