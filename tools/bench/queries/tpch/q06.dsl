# TPC-H Q6: forecasting revenue change.

@source("file://data/lineitem.parquet")

@step(
  "filter",
  where="l_shipdate >= date('1994-01-01') and l_shipdate < date('1995-01-01') and l_discount >= 0.05 and l_discount <= 0.07 and l_quantity < 24"
)

@step("aggregate", key=[], revenue="sum(l_extendedprice * l_discount)")

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
