# db-benchmark, group by 5: many groups, an integer key.

@source("file://data/facts.parquet")

@step("aggregate", key=[id6], v1="sum(v1)", v2="sum(v2)", v3="sum(v3)")

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
