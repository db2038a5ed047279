# db-benchmark, join 3: a left join with a medium table.

@source("file://data/x.parquet")

@source("file://data/medium.parquet")

@step("join", from="x", with="medium", on="id2=id2", kind=left)

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
