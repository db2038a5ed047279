-- The three leading brands of each category and region, with their shares.
SELECT *
FROM (
  SELECT p.category, st.region, p.brand, sum(s.amount) / sum(sum(s.amount)) OVER (PARTITION BY p.category, st.region) AS market_share,
    rank() OVER (PARTITION BY p.category, st.region ORDER BY sum(s.amount) DESC) AS place
  FROM products p JOIN sales s ON s.product_id = p.product_id JOIN stores st ON st.store_id = s.store_id
  WHERE NOT s.is_returned
  GROUP BY p.category, st.region, p.brand) ranked
WHERE place <= 3
ORDER BY category, region, place, brand
