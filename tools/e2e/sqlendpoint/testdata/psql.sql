\pset null NULL
\dt
\dt shop.*
\d
\d orders
\d shop.customers
\d+ orders
\dn
\dv
\di
\df
\d missing
SELECT * FROM orders ORDER BY id;
SELECT * FROM shop.customers ORDER BY id;
SELECT c."Full Name", count(*), sum(o.amount), max(o.day) FROM orders o JOIN shop.customers c ON c.id = o.customer GROUP BY 1 ORDER BY 1;
SELECT 7 / 2, 1 AS a, 2 AS a, 'x'::text, 3::bigint, coalesce(NULL, 1), CASE WHEN true THEN 1 END, ARRAY[1, 2], EXISTS (SELECT 1), (SELECT max(id) FROM orders);
SELECT id FROM orders ORDER BY pieces DESC;
SELECT id FROM orders WHERE item LIKE 'a\_b%';
SELECT id, placed - due AS early FROM orders ORDER BY id;
SELECT * FROM orders WHERE false;
SELECT current_database(), current_schema(), current_user, current_schemas(true);
SELECT table_schema, table_name, table_type FROM information_schema.tables WHERE table_schema IN ('public', 'shop') ORDER BY 1, 2;
SELECT table_name, column_name, ordinal_position, data_type, udt_name, is_nullable, numeric_precision, numeric_scale
FROM information_schema.columns WHERE table_schema IN ('public', 'shop') ORDER BY 1, 3;
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'shop.customers'::regclass AND attnum > 0 ORDER BY attnum;
SELECT 1 AS first \; SELECT 2 AS second;
SET search_path TO shop, public;
SHOW search_path;
SELECT count(*) FROM customers;
\dt
RESET search_path;
SELECT count(*) FROM customers;
\echo :SQLSTATE
BEGIN READ ONLY;
SAVEPOINT a;
SET application_name = 'inner';
SELECT 1 / (id - id) FROM orders;
\echo :SQLSTATE
SELECT 1;
\echo :SQLSTATE
ROLLBACK TO a;
SHOW application_name;
DELETE FROM orders;
\echo :SQLSTATE
COMMIT;
SELECT missing FROM orders;
\echo :SQLSTATE
SELECT FROM WHERE;
\echo :SQLSTATE
COPY (SELECT * FROM orders ORDER BY id) TO STDOUT;
COPY shop.customers TO STDOUT WITH (FORMAT csv, HEADER);
\copy (SELECT id, item, '' AS empty FROM orders ORDER BY id) TO STDOUT CSV
\set FETCH_COUNT 3
SELECT id FROM orders ORDER BY id;
