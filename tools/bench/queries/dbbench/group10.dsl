# db-benchmark, group by 10: about as many groups as rows.

@source("file://data/facts.parquet")

@step("aggregate", key=[id1, id2, id3, id4, id5, id6], v3="sum(v3)", n="count()")

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
