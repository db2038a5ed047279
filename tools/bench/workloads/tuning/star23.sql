-- Each region's revenue while a television promotion ran.
WITH daily AS (
  SELECT full_date, region, sum(amount) AS revenue FROM sales JOIN dates USING (date_id) JOIN stores USING (store_id) GROUP BY full_date, region)
SELECT pr.promotion_id, d.region, sum(d.revenue) AS total, sum(d.revenue) / max(pr.budget) AS per_budget
FROM promotions pr JOIN daily d ON d.full_date BETWEEN pr.start_date AND pr.end_date
WHERE pr.medium = 'television'
GROUP BY 1, 2
ORDER BY 1, 2
