SELECT id::bigint AS id, customer::integer AS customer, pieces::smallint AS pieces, item::text AS item, amount::numeric(10, 2) AS amount,
  weight::float8 AS weight, paid::boolean AS paid, day::date AS day, placed::timestamptz AS placed, due::timestamp AS due
FROM (VALUES
  (1, 10, 3, 'tea', '12.50', '0.25', 'true', '2026-03-01', '2026-03-01 08:15:00+00', '2026-03-05 12:00:00'),
  (2, 10, 1, 'it''s "café"', '-3.05', '1e21', 'false', '2026-03-02', '2026-03-02 23:59:59.5+02', '1999-12-31 23:59:59.000001'),
  (3, 20, 7, 'a_b\c', '10000.00', '7', 'true', '1969-12-31', '2026-03-03 00:00:00+00', '2026-03-07 00:00:00'),
  (4, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
) AS v (id, customer, pieces, item, amount, weight, paid, day, placed, due)
