# TPC-H Q5: local supplier volume.

@source("file://data/region.parquet")

@source("file://data/nation.parquet")

@source("file://data/customer.parquet")

@source("file://data/supplier.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step("filter", from="region", where="r_name == 'ASIA'", name="asia")

@step("join", from="nation", with="asia", on="n_regionkey=r_regionkey", kind=semi, name="nations")

@step("join", from="customer", with="nations", on="c_nationkey=n_nationkey", on_error=skip, name="customers")

@step("filter", from="orders", where="o_orderdate >= date('1994-01-01') and o_orderdate < date('1995-01-01')")

@step("join", with="customers", on="o_custkey=c_custkey", on_error=skip, name="placed")

@step("join", from="lineitem", with="placed", on="l_orderkey=o_orderkey", on_error=skip)

@step("join", with="supplier", on=["l_suppkey=s_suppkey", "c_nationkey=s_nationkey"], kind=semi)

@step("aggregate", key=[n_name], revenue="sum(l_extendedprice * (1 - l_discount))")

@step("sort", by=["-revenue"])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
