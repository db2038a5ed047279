package sql_test

import "testing"

func TestParquetMembersGiveTheRowsOfDuckDB(t *testing.T) {
	d := newDatabase(t, map[string]string{
		"people": `SELECT i AS id, if(i % 11 = 0, NULL, {age: nullif(i % 70, 3), home: if(i % 7 = 0, NULL, {city: 'City ' || i % 5})}) AS p,
list_transform(range(i % 4), lambda k: if(k + i % 5 = 3, NULL, {n: k, tag: 't' || k})) AS items,
nullif('Team ' || i % 9, 'Team 2') AS team FROM range(9000) t(i)`,
		"cities": `SELECT i AS id, nullif('Region ' || i % 3, 'Region 1') AS region FROM range(60) t(i)`,
	})
	for _, query := range []string{
		`SELECT id, a.p.age + 1 AS age, sum(a.p.age) OVER (PARTITION BY a.p.home.city ORDER BY id) AS total FROM people a`,
		`SELECT a.p.home.city AS city, sum(b.p.age) AS total FROM people a LEFT JOIN people b ON b.id = a.id * 2 GROUP BY 1`,
		`SELECT a.p.age AS age, items[2].tag AS tag FROM (SELECT * FROM people ORDER BY team, id DESC LIMIT 30) a`,
		`SELECT region, upper(team) AS team, length(region) AS n, count(*) AS people FROM people a JOIN cities c ON c.id = a.p.age GROUP BY 1, 2, 3`,
		`SELECT region, t.item.tag AS tag, count(*) AS n FROM people CROSS JOIN unnest(items) t(item) JOIN cities c ON c.id = t.item.n GROUP BY 1, 2`,
		`SELECT region, count(*) AS n FROM people a JOIN cities c ON c.id % 20 = a.p.age GROUP BY 1`,
		`SELECT id, 10 % (substr(team, 6)::int - 4) AS x FROM people WHERE team <> 'Team 4'`,
	} {
		d.check(t, query)
	}
}
