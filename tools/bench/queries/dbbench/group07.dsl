# db-benchmark, group by 7: a range.

@source("file://data/facts.parquet")

@step("aggregate", key=[id3], most="max(v1)", least="min(v2)")

@step("derive", range_v1_v2="most - least")

@step("select", fields=[id3, range_v1_v2])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
