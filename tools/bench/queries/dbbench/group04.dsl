# db-benchmark, group by 4: few groups, an integer key.

@source("file://data/facts.parquet")

@step("aggregate", key=[id4], v1="mean(v1)", v2="mean(v2)", v3="mean(v3)")

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
