COPY (SELECT i AS id, 'category ' || hash(i, 8) % 50 AS category FROM range(200000) t(i)) TO 'products.parquet';
COPY (SELECT i::INT AS id, 'region ' || i % 20 AS region FROM range(1000) t(i)) TO 'stores.parquet';
COPY (SELECT DATE '2020-01-01' + i::INT AS day, year(day) AS year FROM range(2000) t(i)) TO 'days.parquet';
