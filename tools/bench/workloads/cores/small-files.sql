-- 120000 files of 2000 rows, to parquet
SELECT payment, sum(price) AS total FROM sales GROUP BY payment
