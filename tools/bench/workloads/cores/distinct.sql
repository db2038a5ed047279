-- 24 files of 4000000 rows, to parquet
SELECT count(DISTINCT receipt) AS receipts FROM sales
