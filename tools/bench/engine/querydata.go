package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/duckdb"
)

// dataset returns the path of a subdirectory of -data. If the subdirectory does not exist, dataset calls fill and
// runs the returned SQL in DuckDB to populate it. The directory is renamed into place only when it is complete.
func dataset(ctx context.Context, b *measure.Bench, name string, fill func() (sql string, err error)) (string, error) {
	dir := filepath.Join(b.Data, name)
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return dir, err
	}
	b.Logf("   writing %s", dir)
	partial := dir + ".partial"
	if err := errors.Join(os.RemoveAll(partial), os.MkdirAll(partial, 0o755)); err != nil {
		return "", err
	}
	sql, err := fill()
	if err != nil {
		return "", err
	}
	db, err := duckdb.Start(ctx, b.Root, partial, queryThreads)
	if err != nil {
		return "", err
	}
	_, err = db.Query(sql + "COPY (SELECT 1 AS n) TO 'one.parquet'")
	if err := errors.Join(err, db.Close()); err != nil {
		return "", err
	}
	return dir, os.Rename(partial, dir)
}

// tpchTables lists the columns of each table, with the types that DuckDB's own generator uses.
var tpchTables = map[string]string{
	"region":   "r_regionkey INTEGER, r_name TEXT, r_comment TEXT",
	"nation":   "n_nationkey INTEGER, n_name TEXT, n_regionkey INTEGER, n_comment TEXT",
	"supplier": "s_suppkey BIGINT, s_name TEXT, s_address TEXT, s_nationkey INTEGER, s_phone TEXT, s_acctbal DECIMAL(15,2), s_comment TEXT",
	"customer": "c_custkey BIGINT, c_name TEXT, c_address TEXT, c_nationkey INTEGER, c_phone TEXT, c_acctbal DECIMAL(15,2), " +
		"c_mktsegment TEXT, c_comment TEXT",
	"part": "p_partkey BIGINT, p_name TEXT, p_mfgr TEXT, p_brand TEXT, p_type TEXT, p_size INTEGER, p_container TEXT, " +
		"p_retailprice DECIMAL(15,2), p_comment TEXT",
	"partsupp": "ps_partkey BIGINT, ps_suppkey BIGINT, ps_availqty BIGINT, ps_supplycost DECIMAL(15,2), ps_comment TEXT",
	"orders": "o_orderkey BIGINT, o_custkey BIGINT, o_orderstatus TEXT, o_totalprice DECIMAL(15,2), o_orderdate DATE, " +
		"o_orderpriority TEXT, o_clerk TEXT, o_shippriority INTEGER, o_comment TEXT",
	"lineitem": "l_orderkey BIGINT, l_partkey BIGINT, l_suppkey BIGINT, l_linenumber BIGINT, l_quantity DECIMAL(15,2), " +
		"l_extendedprice DECIMAL(15,2), l_discount DECIMAL(15,2), l_tax DECIMAL(15,2), l_returnflag TEXT, l_linestatus TEXT, " +
		"l_shipdate DATE, l_commitdate DATE, l_receiptdate DATE, l_shipinstruct TEXT, l_shipmode TEXT, l_comment TEXT",
}

// TPCHData returns the directory that contains the TPC-H tables as Parquet files.
func TPCHData(ctx context.Context, b *measure.Bench, scale float64) (string, error) {
	size := strconv.FormatFloat(scale, 'f', -1, 64)
	text := filepath.Join(b.Dir, "text")
	dir, err := dataset(ctx, b, "tpch-"+size, func() (string, error) {
		if err := os.Mkdir(text, 0o755); err != nil {
			return "", err
		}
		if _, err := measure.RunCommand(ctx, filepath.Join(b.Root, "tools", "bench", "dbgen"), nil, "go", "run", ".", size, text); err != nil {
			return "", err
		}
		var sql strings.Builder
		for table, columns := range tpchTables {
			types := "{" + strings.ReplaceAll(strings.ReplaceAll(strings.ReplaceAll(columns, ", ", "',"), " ", ": '"), "',", "', ") + "'}"
			fmt.Fprintf(&sql, "COPY (FROM read_csv(%s, delim = '|', quote = '', header = false, auto_detect = false, columns = %s)) TO '%s.parquet';\n",
				duckdb.Quote(filepath.Join(text, table+".tbl")), types, table)
		}
		return sql.String(), nil
	})
	return dir, errors.Join(err, os.RemoveAll(text))
}

// ShipmentsQuery adds one of 30 days to each line item.
const ShipmentsQuery = "SELECT *, DATE '2026-01-01' + (hash(l_orderkey, l_linenumber) % 30)::INT AS day FROM lineitem"

// ShipmentData returns the directory whose subdirectory shipments has the rows of ShipmentsQuery, in 48 files of gzipped
// CSV. tpch is the result of TPCHData.
func ShipmentData(ctx context.Context, b *measure.Bench, tpch string) (string, error) {
	return dataset(ctx, b, "shipments-"+filepath.Base(tpch), func() (string, error) {
		return fmt.Sprintf(`CREATE VIEW lineitem AS FROM %s;
COPY (SELECT *, l_orderkey // 32 %% 48 AS file FROM (%s)) TO 'shipments' (FORMAT csv, COMPRESSION gzip, FILE_EXTENSION 'csv.gz', PARTITION_BY file);
`, duckdb.Quote(filepath.Join(tpch, "lineitem.parquet")), ShipmentsQuery), nil
	})
}

// SkewData returns the directory that contains a table of products, and two tables of sales with the given number of
// rows. In skewed_sales, half of the rows are for one product.
func SkewData(ctx context.Context, b *measure.Bench, rows int) (string, error) {
	return dataset(ctx, b, "skew-"+strconv.Itoa(rows), func() (string, error) {
		return fmt.Sprintf(`COPY (SELECT i AS id, i %% 100 AS category, (hash(i) %% 1000)::BIGINT AS price FROM range(%[2]d) t(i)) TO 'products.parquet';
COPY (SELECT (hash(i, 1) %% %[2]d)::BIGINT AS product, (hash(i, 2) %% 10)::BIGINT AS quantity FROM range(%[1]d) t(i)) TO 'even_sales.parquet';
COPY (SELECT (hash(i, 1) %% %[2]d * (hash(i, 3) %% 2))::BIGINT AS product, (hash(i, 2) %% 10)::BIGINT AS quantity FROM range(%[1]d) t(i)) TO 'skewed_sales.parquet';
`, rows, rows/4), nil
	})
}

// dbbenchData returns the directory that contains the db-benchmark tables, each as both a Parquet file and a CSV
// file.
func dbbenchData(ctx context.Context, b *measure.Bench, rows, groups int) (string, error) {
	return dataset(ctx, b, "dbbench-"+strconv.Itoa(rows), func() (string, error) {
		tables, err := os.ReadFile(filepath.Join(b.Root, "tools", "bench", "queries", "dbbench-data.sql"))
		if err != nil {
			return "", err
		}
		sql := strings.NewReplacer("${rows}", strconv.Itoa(rows), "${groups}", strconv.Itoa(groups)).Replace(string(tables))
		for _, table := range []string{"facts", "x", "small", "medium", "big"} {
			sql += fmt.Sprintf("COPY %[1]s TO '%[1]s.parquet'; COPY (FROM '%[1]s.parquet') TO '%[1]s.csv';\n", table)
		}
		return sql, nil
	})
}

// generatedWorkload returns the tables that the scripts in tools/bench/workloads/data generate.
func generatedWorkload(ctx context.Context, b *measure.Bench) (workload, error) {
	rows := strconv.Itoa(measure.Pick(b, 2_000_000, 20_000))
	data, err := dataset(ctx, b, "workloads-"+rows, func() (string, error) {
		var sql []byte
		for _, name := range []string{"common", "events", "star", "nested", "files", "wide"} {
			script, err := os.ReadFile(filepath.Join(b.Root, "tools", "bench", "workloads", "data", name+".sql"))
			if err != nil {
				return "", err
			}
			sql = append(sql, script...)
		}
		return strings.ReplaceAll(string(sql), "${rows}", rows), nil
	})
	return workload{data: data, size: rows + " rows"}, err
}
