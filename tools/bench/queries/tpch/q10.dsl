# TPC-H Q10: returned item reporting.

@source("file://data/nation.parquet")

@source("file://data/customer.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step(
  "filter",
  from="orders",
  where="o_orderdate >= date('1993-10-01') and o_orderdate < date('1994-01-01')",
  name="quarter"
)

@step("filter", from="lineitem", where="l_returnflag == 'R'")

@step("join", with="quarter", on="l_orderkey=o_orderkey", on_error=skip, name="returned")

@step("join", from="customer", with="returned", on="c_custkey=o_custkey", on_error=skip)

@step("join", with="nation", on="c_nationkey=n_nationkey", on_error=skip)

@step(
  "aggregate",
  key=[c_custkey, c_name, c_acctbal, c_phone, n_name, c_address, c_comment],
  revenue="sum(l_extendedprice * (1 - l_discount))"
)

@step("select", fields=[c_custkey, c_name, revenue, c_acctbal, n_name, c_address, c_phone, c_comment])

@step("sort", by=["-revenue"])

@step("limit", n=20)

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
