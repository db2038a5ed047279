-- One file of the table of sales, with the number ${file}.
COPY (
  SELECT i AS id,
    (hash(i) >> 1)::BIGINT AS receipt,
    (hash(i, 1) % 8000000)::BIGINT AS customer,
    (hash(i, 2) % 200000)::BIGINT AS product,
    (hash(i, 3) % 1000)::INT AS store,
    DATE '2020-01-01' + (hash(i, 4) % 2000)::INT AS day,
    (hash(i, 5) % 50 + 1)::INT AS quantity,
    ((hash(i, 6) % 100000) / 100)::DECIMAL(12,2) AS price,
    ['card', 'cash', 'transfer', 'voucher'][(hash(i, 7) % 4 + 1)::INT] AS payment
  FROM range(${file} * ${rows}, (${file} + 1) * ${rows}) t(i)
) TO '${file}.parquet';
