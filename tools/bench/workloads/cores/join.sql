-- 24 files of 4000000 rows, to parquet
SELECT a.payment, sum(a.price * b.quantity) AS total FROM sales a JOIN sales b ON a.receipt = b.receipt GROUP BY a.payment
