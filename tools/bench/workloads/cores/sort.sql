-- 8 files of 4000000 rows, to parquet
SELECT * FROM sales ORDER BY product, day, id
