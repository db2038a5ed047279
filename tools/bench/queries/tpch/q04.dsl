# TPC-H Q4: order priority checking.

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step(
  "filter",
  from="orders",
  where="o_orderdate >= date('1993-07-01') and o_orderdate < date('1993-10-01')",
  name="quarter"
)

@step("filter", from="lineitem", where="l_commitdate < l_receiptdate")

@step("join", with="quarter", on="l_orderkey=o_orderkey", on_error=skip)

@step("distinct", key=[l_orderkey])

@step("aggregate", key=[o_orderpriority], order_count="count()")

@step("sort", by=[o_orderpriority])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
