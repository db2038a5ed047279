-- 160 files of 4000000 rows, to parquet
SELECT category, region, sum(price * quantity) AS total
FROM sales s
JOIN products p ON p.id = s.product
JOIN stores t ON t.id = s.store
JOIN days d ON d.day = s.day
WHERE d.year >= 2022
GROUP BY category, region
