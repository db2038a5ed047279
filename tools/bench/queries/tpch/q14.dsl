# TPC-H Q14: promotion effect.

@source("file://data/part.parquet")

@source("file://data/lineitem.parquet")

@step(
  "filter",
  from="lineitem",
  where="l_shipdate >= date('1995-09-01') and l_shipdate < date('1995-10-01')",
  name="shipped"
)

@step("join", from="part", with="shipped", on="p_partkey=l_partkey", on_error=skip)

@step(
  "aggregate",
  key=[],
  promo="sum(p_type startsWith 'PROMO' ? l_extendedprice * (1 - l_discount) : 0)",
  total="sum(l_extendedprice * (1 - l_discount))"
)

@step("derive", promo_revenue="100 * promo / total")

@step("select", fields=[promo_revenue])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
