# db-benchmark, group by 8: the two largest values of each group.

@source("file://data/facts.parquet")

@step("filter", where="v3 != nil")

@step("top", n=2, by=["-v3"], key=[id6])

@step("rename", largest2_v3="v3")

@step("select", fields=[id6, largest2_v3])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
