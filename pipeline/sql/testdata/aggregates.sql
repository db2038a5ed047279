-- Aggregates, subtotals and window functions. The rules are those of queries.sql.

-- Aggregates
SELECT shop, var_pop(amount), var_samp(pieces), variance(id), stddev_pop(pieces), covar_pop(id, pieces), covar_samp(amount, pieces) FROM orders GROUP BY ROLLUP (shop);
SELECT var_pop(amount), var_samp(pieces), variance(id), stddev_pop(pieces), covar_pop(id, pieces), covar_samp(amount, pieces) FROM orders WHERE id < 0;
SELECT shop, string_agg(note, '; ' ORDER BY id DESC), string_agg(DISTINCT note, '{0}' ORDER BY note), string_agg(id ORDER BY pieces NULLS FIRST, -id), string_agg(note, '') FILTER (WHERE id = 2) FROM orders GROUP BY ROLLUP (shop);
SELECT string_agg(note, '; ' ORDER BY id DESC), string_agg(DISTINCT note, '{0}' ORDER BY note), string_agg(id ORDER BY pieces NULLS FIRST, -id), string_agg(note, '') FILTER (WHERE id = 2) FROM orders WHERE id < 0;
SELECT shop, arg_min(note, id), max_by(day, id), min_by(id, day + id::INTEGER), arg_max_null(note, -id), max_by(amount, id) FILTER (WHERE pieces < 2) FROM orders GROUP BY ROLLUP (shop);
SELECT arg_min(note, id), max_by(day, id), min_by(id, day + id::INTEGER), arg_max_null(note, -id), max_by(amount, id) FILTER (WHERE pieces < 2) FROM orders WHERE id < 0;
SELECT shop, first(pieces ORDER BY id DESC), last(note ORDER BY amount, id), any_value(amount ORDER BY id), first(amount ORDER BY id) FILTER (WHERE id > 2), max(day + 1) FROM orders GROUP BY ROLLUP (shop);
SELECT first(pieces ORDER BY id DESC), last(note ORDER BY amount, id), any_value(amount ORDER BY id), first(amount ORDER BY id) FILTER (WHERE id > 2), max(day + 1) FROM orders WHERE id < 0;
SELECT shop, count_if(pieces > 1), sum(id > 2), count(DISTINCT (amount, pieces)), count(DISTINCT (note, day)) FILTER (WHERE id > 2), bool_and(pieces > 0), bool_or(pieces > 2) FROM orders GROUP BY ROLLUP (shop);
SELECT count_if(pieces > 1), sum(id > 2), count(DISTINCT (amount, pieces)), count(DISTINCT (note, day)) FILTER (WHERE id > 2), bool_and(pieces > 0), bool_or(pieces > 2) FROM orders WHERE id < 0;
SELECT shop, percentile_cont(0.3) WITHIN GROUP (ORDER BY id), percentile_cont(0.3) WITHIN GROUP (ORDER BY id DESC), percentile_disc(0.5) WITHIN GROUP (ORDER BY day), percentile_disc(0.5) WITHIN GROUP (ORDER BY id DESC) FROM orders GROUP BY ROLLUP (shop);
SELECT percentile_cont(0.3) WITHIN GROUP (ORDER BY id), percentile_cont(0.3) WITHIN GROUP (ORDER BY id DESC), percentile_disc(0.5) WITHIN GROUP (ORDER BY day), percentile_disc(0.5) WITHIN GROUP (ORDER BY id DESC) FROM orders WHERE id < 0;
SELECT shop, quantile_cont(pieces, 0.9), quantile_disc(amount, 0), quantile_disc(note, 1), median(note), mode(amount), mode() WITHIN GROUP (ORDER BY shop) FROM orders GROUP BY ROLLUP (shop);
SELECT quantile_cont(pieces, 0.9), quantile_disc(amount, 0), quantile_disc(note, 1), median(note), mode(amount), mode() WITHIN GROUP (ORDER BY shop) FROM orders WHERE id < 0;
SELECT shop, sum(DISTINCT amount), avg(DISTINCT pieces), stddev(DISTINCT pieces), median(DISTINCT pieces), sum(DISTINCT pieces) FILTER (WHERE id > 3), sum(pieces + 1), sum(pieces - 20) FROM orders GROUP BY ROLLUP (shop);
SELECT sum(DISTINCT amount), avg(DISTINCT pieces), stddev(DISTINCT pieces), median(DISTINCT pieces), sum(DISTINCT pieces) FILTER (WHERE id > 3), sum(pieces + 1), sum(pieces - 20) FROM orders WHERE id < 0;
SELECT shop, median(amount), quantile_cont(-amount, 0.25), median(min(amount)) OVER () FROM orders GROUP BY shop;
SELECT shop, sum(amount) AS total, count(*) / 2 FROM orders GROUP BY shop ORDER BY total DESC, shop LIMIT 2 OFFSET 1;
SELECT shop, l[1], l[2], len(l), d[1], len(d) FROM (SELECT shop, array_agg(pieces ORDER BY id DESC) AS l, list(DISTINCT note ORDER BY note) FILTER (WHERE id < 5) AS d FROM orders GROUP BY shop) t;
SELECT unnest(l) FROM (SELECT list(pieces) AS l FROM orders) t;
SELECT sum(x), count(x), min(x) FROM (VALUES (9223372036854775807), (9223372036854775807), (NULL), (-9223372036854775807), (-9223372036854775800)) t(x);

-- Subtotals
SELECT shop, grouping(shop, note), count(*), sum(id) FROM orders WHERE id < 0 GROUP BY GROUPING SETS ((), (shop, note), ());
SELECT shop, id % 2, note, grouping(note, shop), count(shop), sum(shop) FROM orders GROUP BY CUBE (shop, id % 2, note) HAVING shop IS NULL;
SELECT id, grouping(id) FROM orders GROUP BY id;
SELECT count(*) FROM orders GROUP BY GROUPING SETS ((), ());
SELECT id, (SELECT max(n) FROM (SELECT count(*) AS n FROM orders WHERE shop = s.id GROUP BY ROLLUP (note)) t) FROM shops s WHERE id < 4;

-- Frames
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w, first_value(pieces) OVER w, last_value(note) OVER w, nth_value(amount, 2) OVER w, string_agg(note, '|') OVER w FROM orders WINDOW w AS (ORDER BY id ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w, first_value(pieces) OVER w, last_value(note) OVER w, nth_value(amount, 2) OVER w, string_agg(note, '|') OVER w FROM orders WINDOW w AS (PARTITION BY shop ORDER BY id ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING);
SELECT id, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w, first_value(pieces) OVER w, last_value(note) OVER w, nth_value(amount, 2) OVER w, string_agg(note, '|') OVER w FROM orders WINDOW w AS (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 3 PRECEDING);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w, first_value(pieces) OVER w, last_value(note) OVER w, nth_value(amount, 2) OVER w, string_agg(note, '|') OVER w FROM orders WINDOW w AS (ORDER BY id ROWS BETWEEN id % 3 * 2 PRECEDING AND id * 5 % 4 FOLLOWING EXCLUDE CURRENT ROW);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w FROM orders WINDOW w AS (ORDER BY pieces RANGE BETWEEN 1 PRECEDING AND 5 FOLLOWING);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w FROM orders WINDOW w AS (ORDER BY pieces DESC NULLS FIRST RANGE BETWEEN 1.5 PRECEDING AND CURRENT ROW EXCLUDE TIES);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w FROM orders WINDOW w AS (ORDER BY amount RANGE BETWEEN 1 FOLLOWING AND 7.25 FOLLOWING);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w FROM orders WINDOW w AS (ORDER BY day RANGE BETWEEN INTERVAL '1 month' PRECEDING AND INTERVAL '1' DAY FOLLOWING);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w FROM orders WINDOW w AS (ORDER BY shop GROUPS BETWEEN 1 PRECEDING AND 2 FOLLOWING EXCLUDE GROUP);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w FROM orders WINDOW w AS (PARTITION BY id % 2 ORDER BY day GROUPS BETWEEN 2 PRECEDING AND 1 PRECEDING);
SELECT id, count(*) OVER w, sum(amount) OVER w, avg(pieces / 2) FILTER (WHERE id > 1) OVER w, min(note) OVER w, median(pieces) OVER w, quantile_disc(day, 0.4) OVER w, count(DISTINCT amount) OVER w, sum(DISTINCT pieces) OVER w, var_samp(pieces) OVER w, max_by(note, id) OVER w FROM orders WINDOW w AS (PARTITION BY shop);

-- Positions
SELECT id, lag(amount, 2, 0) OVER w, lead(note, pieces, 'none') OVER w, lag(day, -1, DATE '2000-01-01') OVER w, lead(id, 0) OVER w, ntile(3) OVER w, ntile(20) OVER w FROM orders WINDOW w AS (ORDER BY id);
SELECT id, percent_rank() OVER w, cume_dist() OVER w, covar_pop(id, pieces) OVER w FROM orders WINDOW w AS (ORDER BY amount);
SELECT * FROM (SELECT id, rank() OVER (PARTITION BY shop ORDER BY amount DESC) AS r FROM orders) t WHERE r = 1;
SELECT * FROM (SELECT id, row_number() OVER (ORDER BY amount DESC, id) AS r FROM orders) t WHERE 3 > r;
SELECT * FROM (SELECT id, rank() OVER w AS r, lead(id) OVER w FROM orders WINDOW w AS (ORDER BY id)) t WHERE r <= 2;
SELECT shop, sum(sum(id)) OVER (ORDER BY count(*) RANGE 1 PRECEDING) FROM orders GROUP BY shop;
