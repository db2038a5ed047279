# TPC-H Q12: shipping modes and order priority.

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step(
  "filter",
  from="lineitem",
  where="l_shipmode in ['MAIL', 'SHIP'] and l_commitdate < l_receiptdate and l_shipdate < l_commitdate and l_receiptdate >= date('1994-01-01') and l_receiptdate < date('1995-01-01')",
  name="late"
)

@step("join", from="orders", with="late", on="o_orderkey=l_orderkey", on_error=skip)

@step(
  "aggregate",
  key=[l_shipmode],
  high_line_count="sum(o_orderpriority in ['1-URGENT', '2-HIGH'] ? 1 : 0)",
  low_line_count="sum(o_orderpriority not in ['1-URGENT', '2-HIGH'] ? 1 : 0)"
)

@step("sort", by=[l_shipmode])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
