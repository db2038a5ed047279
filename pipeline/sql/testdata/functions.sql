-- Each query must give the rows that DuckDB gives.

-- Text
SELECT lpad(note, 7, 'äb'), rpad(note, pieces, '.'), repeat(note, pieces), reverse(note), translate(note, 'rös', 'xy'), trim(BOTH 'ft' FROM note), ltrim(note, 'G1'), ascii(note), chr(228 + pieces) FROM orders;
SELECT split_part(note, 'd', pieces), split_part(note, 'r', -1), split_part(note, '', pieces), left(note, pieces), right(note, pieces), strlen(note), note ^@ 'f' FROM orders WHERE note <> '' AND pieces < 9;
SELECT concat_ws('-', note, pieces, day), concat_ws(note, 1, 2), md5(note), sha1(note), sha256(note), to_hex(id * 31), levenshtein('kitten', 'sitting'), if(pieces > 1, 'a', note) FROM orders;
SELECT note, p, note LIKE p, note NOT ILIKE p, note LIKE p ESCAPE '!' FROM orders, (VALUES ('%'), (''), ('f%t'), ('%d_d%'), ('gr__e'), ('%!%'), ('_!__'), ('%%r%'), (NULL)) v (p);
SELECT note ~ '^f.*', note !~ '.*r.*', note NOT SIMILAR TO 'f.*|a', note SIMILAR TO '[a-z]+', regexp_matches(note, 'GRÖ', 'i'), regexp_matches(note, id || '|b'), regexp_full_match(note, '.{' || id || '}') FROM orders;
SELECT regexp_replace(note, '[d0]', '$1'), regexp_replace(note, '(D)|x*', '<\1\\\0>', 'gi'), regexp_extract(note, '[a-z]+'), regexp_extract(note, '(r)(.)', 2), (regexp_extract_all(note, 'd(.)', 1))[1] FROM orders;
SELECT array_to_string(regexp_split_to_array(note, '[ dr]'), '|'), array_to_string(string_split(note, 'd'), '|'), len(string_split(note, '')), len(string_split('', ',')), len(string_split(note, NULL)) FROM orders;

-- Numbers
SELECT sin(id), cos(amount), tan(pieces), cot(id), asin(1 / id), acos(1 / id), atan(id), atan2(pieces, id), sinh(id), tanh(id), degrees(pi()), radians(id), cbrt(pieces), ln(id), log(id), log2(id), log(3, id), floor(log10(1e15)) FROM orders;
SELECT id & pieces, id | pieces, xor(id, pieces), ~pieces, id << 3, pieces >> 1, gcd(id, pieces), lcm(id, pieces), amount % 2, id % 1.5, (id / 2) % 2, @pieces FROM orders;
SELECT round(id * 55, -1), round(amount * 10, -1), round(amount, 5), trunc(amount, 1), trunc(id / 3, 2), trunc(-id * 55, -1), greatest(note, 'b'), least(day, '2024-02-01', NULL) FROM orders;
SELECT x = x, x > 1, x < 1, x >= 'nan', x IS DISTINCT FROM x, isnan(x), isinf(x), isfinite(x), abs(greatest(x, 1))::text, sign(x), x IN (0, 1, 2, 3, 4, 5, 6, 7, 8) FROM (SELECT pieces / (id - 5) * (id - 2) / (id - 1) * (id - 3) AS x FROM orders) t;
SELECT id IN (1, 3, 64, -64), id IN (2, 9000000000), amount IN (1, 2, 3, 4, 5, 6, 7, 10.5), note IN ('a', 'b', 'c', 'd', 'e', 'f', 'g', 'first'), id IN (1, shop, 4) FROM orders;

-- Conversions
SELECT x, try_cast(x AS int), TRY_CAST(x AS bigint), try_cast(x AS decimal(3, 1)), try_cast(x AS double)::text, try_cast(x AS boolean), try_cast(x AS date) FROM (VALUES ('1'), (' 2.55 '), ('-1e3'), ('3000000000'), ('no'), (''), ('2024-02-29'), (NULL)) v (x);
SELECT try_cast('x' AS int), try(ln(pieces)), 'x' || id * 1e6, 'x' || id * 1e15, 'x' || 1e-4 / id, amount::real, amount::boolean, (id > 1)::double, id == 1, try_cast(id * 1e20 AS decimal(38, 2)), id::hugeint * 9223372036854775807 FROM orders;

-- Times
SELECT strftime(t, '%Y-%m-%d %H:%M:%S.%f|%y %-d %j %I%p %a %A %b %B %g %w %u %G %V %U %W %%'), dayname(t), monthname(t), last_day(t), epoch(t), epoch_ms(t), epoch_us(t) FROM times;
SELECT century(t), decade(t), millennium(t), yearweek(t), extract(milliseconds FROM t), date_part('us', t), date_trunc('WEEKS', t), date_trunc('quarter', t), date_trunc('year', t), date_trunc('month', t), date_trunc('hour', t) FROM times;
SELECT date_diff('year', a.t, b.t), date_diff('quarter', a.t, b.t), date_diff('month', a.t, b.t), date_diff('week', a.t, b.t), date_diff('day', a.t, b.t), date_diff('hour', a.t, b.t), date_diff('second', a.t, b.t) FROM times a, times b;
SELECT (a.t - b.t)::text, epoch(a.t - b.t), extract(day FROM a.t - b.t), hour(a.t - b.t), minute(a.t - b.t), a.t - b.t > INTERVAL 3 DAY FROM times a, times b;
SELECT time_bucket(INTERVAL '15 minutes', t), time_bucket('1 week', t), time_bucket(INTERVAL '5 months', t), time_bucket(INTERVAL '2 days', t::date), time_bucket(INTERVAL '1 hour', t, TIMESTAMP '2001-01-01 00:20:00') FROM times;
SELECT (t AT TIME ZONE 'Europe/Berlin')::text, t::timestamptz AT TIME ZONE 'Asia/Tokyo', t AT TIME ZONE 'UTC' AT TIME ZONE 'America/New_York', (z + INTERVAL '1h') AT TIME ZONE zone, coalesce(z, t)::text FROM times;
SELECT day + pieces * INTERVAL '90 minutes', day - INTERVAL '1 month 1 day' * pieces, day + to_days(pieces), day + to_months(pieces), day + INTERVAL '1 day' / id, day + INTERVAL '1.5 hours' * 0.5, date_add(day, INTERVAL 1 YEAR), day + INTERVAL '1 day -02:30:01.5' FROM orders;
SELECT make_date(2024, id, 29), make_timestamp(2024, 1, id, 23, 59, 1.25), make_timestamp(-id), epoch_ms(id), strptime(id || ' mar 68 12:05 am', '%d %b %y %I:%M %p'), try_strptime('31/' || id || '/2024', '%d/%m/%Y'), strptime('2024 060 +0530', '%Y %j %z')::text FROM orders;

-- Rows and subqueries
SELECT id, (shop, pieces) = (1, 2), (shop, pieces) <> (1, 2), (shop, pieces) < (2, 2), (shop, pieces) >= (1, 2), (shop, pieces) IS DISTINCT FROM (1, NULL) FROM orders WHERE pieces + shop IS NOT NULL;
SELECT id FROM orders WHERE (shop, pieces) IN ((1, 2), (2, 1)) AND (shop, 'Oslo') IN (SELECT id, city FROM shops);
SELECT o.id, s.id FROM orders o LEFT JOIN shops s ON s.id = o.shop AND s.id IN (SELECT pieces FROM orders) ORDER BY ALL;
SELECT id, pieces > ANY (SELECT shop FROM orders), pieces <= ALL (SELECT id FROM shops WHERE id > shop), note >= ALL (SELECT city FROM shops), 1e9 < ANY (SELECT pieces / pieces FROM orders), 2 > ANY (SELECT pieces / pieces FROM orders) FROM orders;
SELECT shop, id % 2, count(*) FROM orders GROUP BY ALL ORDER BY ALL DESC;
SELECT exp(709.7), cosh(-710), sinh(-710.4), isinf(sinh(711)), isinf(exp(709.79));
