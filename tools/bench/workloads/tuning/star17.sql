-- Categories that are bought together.
SELECT pa.category AS one_category, pb.category AS other_category, count(*) AS pairs
FROM sales a JOIN sales b ON a.basket_id = b.basket_id
  JOIN products pa ON pa.product_id = a.product_id JOIN products pb ON pb.product_id = b.product_id
WHERE pa.category < pb.category AND a.channel_id = 1
GROUP BY 1, 2
ORDER BY pairs DESC, 1, 2
