# db-benchmark, group by 6: median and standard deviation.

@source("file://data/facts.parquet")

@step("aggregate", key=[id4, id5], median_v3="median(v3)", sd_v3="stddev(v3)")

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
