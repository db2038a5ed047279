-- Customer segments by recency and spending.
WITH totals AS (
  SELECT customer_id, max(full_date) AS latest, count(DISTINCT basket_id) AS baskets, sum(amount) AS spent
  FROM sales JOIN dates USING (date_id) WHERE customer_id IS NOT NULL GROUP BY customer_id),
scores AS (
  SELECT baskets, spent, ntile(5) OVER (ORDER BY latest, customer_id) AS recency, ntile(5) OVER (ORDER BY spent, customer_id) AS spending FROM totals)
SELECT recency, spending, count(*) AS buyers, avg(baskets) AS mean_baskets, sum(spent) AS revenue
FROM scores
GROUP BY recency, spending
ORDER BY recency, spending
