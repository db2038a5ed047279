# TPC-H Q21: suppliers who kept orders waiting.

@source("file://data/nation.parquet")

@source("file://data/supplier.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@source("file://data/lineitem.parquet", name="all_lines")

@step("filter", from="nation", where="n_name == 'SAUDI ARABIA'", name="arabia")

@step("join", from="supplier", with="arabia", on="s_nationkey=n_nationkey", kind=semi, name="suppliers")

@step("filter", from="lineitem", where="l_receiptdate > l_commitdate")

@step("join", with="suppliers", on="l_suppkey=s_suppkey", on_error=skip, name="late")

@step("filter", from="orders", where="o_orderstatus == 'F'")

@step("join", with="late", on="o_orderkey=l_orderkey", on_error=skip, name="waiting")

@step("join", from="all_lines", with="waiting", on="l_orderkey=o_orderkey", kind=semi)

@step(
  "aggregate",
  key=[l_orderkey],
  lowest="min(l_suppkey)",
  highest="max(l_suppkey)",
  lowest_late="min(l_receiptdate > l_commitdate ? l_suppkey : nil)",
  highest_late="max(l_receiptdate > l_commitdate ? l_suppkey : nil)"
)

# The order has several suppliers, and only one of them was late.
@step("filter", where="lowest != highest and lowest_late == highest_late", name="alone")

@step("join", from="waiting", with="alone", on="o_orderkey=l_orderkey", kind=semi)

@step("aggregate", key=[s_name], numwait="count()")

@step("sort", by=["-numwait", s_name])

@step("limit", n=100)

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
