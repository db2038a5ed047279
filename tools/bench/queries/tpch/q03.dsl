# TPC-H Q3: shipping priority.

@source("file://data/customer.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step("filter", from="customer", where="c_mktsegment == 'BUILDING'", name="builders")

@step("filter", from="orders", where="o_orderdate < date('1995-03-15')")

@step("join", with="builders", on="o_custkey=c_custkey", kind=semi, name="placed")

@step("filter", from="lineitem", where="l_shipdate > date('1995-03-15')")

@step("join", with="placed", on="l_orderkey=o_orderkey", on_error=skip)

@step(
  "aggregate",
  key=[l_orderkey, o_orderdate, o_shippriority],
  revenue="sum(l_extendedprice * (1 - l_discount))"
)

@step("select", fields=[l_orderkey, revenue, o_orderdate, o_shippriority])

@step("sort", by=["-revenue", o_orderdate])

@step("limit", n=10)

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
