-- Lambdas
SELECT id, list_transform(sizes, x -> x * 2 + id)::text, list_filter(tags, lambda t, i: i > 1 OR t = buyer.name)::text FROM carts
SELECT id, list_sum([i.price * buyer.home.floor FOR i IN items IF i.sku = 'x']), [i FOR x, i IN sizes IF x > 1]::text FROM carts
SELECT id, list_reduce(sizes, (a, x, i) -> a * 10 + x * i, id), list_reduce(['p', 'q', buyer.name], lambda a, x, i: a || i || x) FROM carts
SELECT [[x * y + id FOR y IN sizes IF y >= x] FOR x IN sizes]::text, [[x + 1 FOR x IN [x, id]] FOR x IN sizes]::text FROM carts
SELECT id FROM orders WHERE len(list_filter([day, day + 1], d -> month(d) = 2)) > 0
SELECT id FROM orders WHERE list_reduce(['a', 'b'], (a, x) -> a || note || x) = 'afirstb'
SELECT shop % 2, list_transform(list(id ORDER BY id), x -> x + count(*))::text FROM orders GROUP BY shop % 2
SELECT [x + sum(id) OVER () FOR x IN [id]][1], [x * amount FOR x IN [amount, 0.5]][2], [NULL FOR x IN [1]][1], ['a' FOR x IN [1]][1] FROM orders
SELECT [CASE WHEN len(x) = 1 THEN x::int END FOR x IN [note, id::text] IF len(x) < 6]::text, try(list_transform([note, '1'], x -> x::int))::text FROM orders
SELECT list_sum([x + id FOR x IN range(id * 100)]), list_unique([random() FOR x IN range(5)]) FROM orders
SELECT list_transform([1, 2, NULL], x -> nullif(nullif(nullif(nullif(nullif(x + pieces, 1), 2), 3), 5), id))::text FROM orders
SELECT list_transform([{'id': 7}], o -> o.id)[1], list_transform(['{"a": 1}'::json], j -> (j ->> 'a'))[1] FROM orders
-- Structs and rows
SELECT struct_insert(buyer.home, n := id)::text, struct_update({'a': id, 'b': 2}, a := 'x', c := 3)::text, struct_keys(buyer.home)::text FROM carts
SELECT struct_concat({'a': id}, {'b': note})::text, struct_contains((shop, pieces), 2), (ROW(id, note))[2] FROM orders
SELECT (id, (day, NULL))::STRUCT(a TEXT, b STRUCT(c DATE, d TEXT))::text, [ROW(1, 2)]::STRUCT(a INT, b INT)[]::text FROM orders
SELECT arg_max(note, (day, id)), first(id ORDER BY (amount, id) DESC) FROM orders
SELECT id, count(*) OVER (PARTITION BY (shop, pieces)), rank() OVER (ORDER BY (shop, amount)) FROM orders
SELECT id FROM (FROM orders ORDER BY (shop, id) DESC LIMIT 3)
-- Calls that are defined by other calls
SELECT list_aggregate(sizes, 'max'), list_aggr(tags, 'string_agg', '-'), sizes[1:3:2]::text, sizes[3:1:-1]::text FROM carts
SELECT regexp_extract(note, '(.)_(.)', ['a', 'b'])::text, not_ilike_escape(note, 'A!_%', '!'), map_from_entries([{'k': id, 'v': note}])[1] FROM orders
SELECT strptime(x, ['%d.%m.%Y', '%Y/%m/%d']), make_date({'year': 2024, 'month': 2, 'day': 3}) FROM (VALUES ('01.02.2024'), ('2024/03/04'), (NULL)) t(x)
SELECT shop, quantile_cont(pieces, [0.25, 0.5])::text, (percentile_disc([0, 1]) WITHIN GROUP (ORDER BY day))::text FROM orders GROUP BY shop
SELECT id IN sizes, 9 IN sizes, 9 NOT IN [1, NULL], 'd' IN buyer.name FROM carts
