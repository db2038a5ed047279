# db-benchmark, group by 9: the square of a correlation.

@source("file://data/facts.parquet")

@step("aggregate", key=[id2, id4], r="corr(v1, v2)")

@step("derive", r2="r == nil ? nil : r ** 2")

@step("select", fields=[id2, id4, r2])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
