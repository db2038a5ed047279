-- 280 files of 4000000 rows, to parquet
SELECT payment, count(*) AS purchases, sum(price * quantity) AS total
FROM sales WHERE day >= DATE '2021-01-01' AND store < 900
GROUP BY payment
