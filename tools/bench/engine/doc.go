// Package engine benchmarks local batch runs, mostly in comparison with DuckDB. It implements the groups rows,
// parquet, disk, tpch, shuffle, dbbench, sql and quality.
//
// The pipelines are in tools/bench/rows and tools/bench/queries, and further SQL queries are in
// tools/bench/workloads. The peers' scripts are in tools/bench/peers.
package engine
