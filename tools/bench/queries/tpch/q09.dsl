# TPC-H Q9: product type profit measure.

@source("file://data/nation.parquet")

@source("file://data/supplier.parquet")

@source("file://data/part.parquet")

@source("file://data/partsupp.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step("join", from="supplier", with="nation", on="s_nationkey=n_nationkey", on_error=skip, name="suppliers")

@step("filter", from="part", where="p_name contains 'green'", name="parts")

@step("join", from="partsupp", with="parts", on="ps_partkey=p_partkey", kind=semi)

@step("join", with="suppliers", on="ps_suppkey=s_suppkey", on_error=skip, name="offers")

@step(
  "join",
  from="lineitem",
  with="offers",
  on=["l_partkey=ps_partkey", "l_suppkey=ps_suppkey"],
  on_error=skip,
  name="lines"
)

@step("join", from="orders", with="lines", on="o_orderkey=l_orderkey", on_error=skip)

@step("derive", nation="n_name", o_year="year(o_orderdate)")

@step(
  "aggregate",
  key=[nation, o_year],
  sum_profit="sum(l_extendedprice * (1 - l_discount) - ps_supplycost * l_quantity)"
)

@step("sort", by=[nation, "-o_year"])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
