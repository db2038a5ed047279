CREATE TEMP TABLE more (n int4);
INSERT INTO more VALUES (2);
INSERT INTO more VALUES ('two');
COPY more FROM stdin;
it's data
\.
\echo ignored
-- right
SELECT n, word IS NULL, ARRAY[n] FROM numbers JOIN more USING (n);
-- refused
SELECT '101'::bit(3);
-- skipped, because the databases disagree about 1 / 2
SELECT n / 2 FROM numbers;
-- not run
SELECT count(*) FROM pg_class;
