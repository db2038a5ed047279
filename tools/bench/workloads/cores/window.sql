-- 20 files of 4000000 rows, to parquet
SELECT store, sum(running) AS total
FROM (SELECT store, sum(price) OVER (PARTITION BY customer ORDER BY day, id) AS running FROM sales)
GROUP BY store
