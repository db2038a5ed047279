# Copies one row. The memory of this run is subtracted from that of the queries.

@source("file://data/one.parquet")

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
