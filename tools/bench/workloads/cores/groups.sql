-- 24 files of 4000000 rows, to parquet
SELECT customer, count(*) AS purchases, sum(price) AS total, max(day) AS latest FROM sales GROUP BY customer
