# db-benchmark, group by 8: the two largest values of each group.

@source("file://data/facts.parquet")

@source("file://data/facts.parquet", name="again")

@step("aggregate", from="facts", key=[id6], most="max(v3)", name="largest")

@step("join", from="again", with="largest", on="id6=id6", on_error=skip)

@step(
  "aggregate",
  key=[id6],
  most="max(v3)",
  ties="sum(v3 == most ? 1 : 0)",
  below="max(v3 < most ? v3 : nil)",
  name="both"
)

@step("derive", largest2_v3="most")

@step("select", fields=[id6, largest2_v3], name="firsts")

@step("filter", from="both", where="ties > 1 or below != nil")

@step("derive", largest2_v3="ties > 1 ? most : (below ?? most)")

@step("select", fields=[id6, largest2_v3], name="seconds")

@step("union", from=[firsts, seconds])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
