# db-benchmark, group by 9: the square of a correlation.

@source("file://data/facts.parquet")

@step(
  "aggregate",
  key=[id2, id4],
  n="count()",
  x="sum(v1)",
  y="sum(v2)",
  xx="sum(v1 * v1)",
  yy="sum(v2 * v2)",
  xy="sum(v1 * v2)"
)

@step("derive", r2="(n * xy - x * y) ** 2 / (n * xx - x * x) / (n * yy - y * y)")

@step("select", fields=[id2, id4, r2])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
