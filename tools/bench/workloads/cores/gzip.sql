-- 4 files of 4000000 rows, to csv.gz
SELECT * FROM sales
