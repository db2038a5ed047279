# TPC-H Q8: national market share.

@source("file://data/region.parquet")

@source("file://data/nation.parquet")

@source("file://data/customer.parquet")

@source("file://data/supplier.parquet")

@source("file://data/part.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step("filter", from="region", where="r_name == 'AMERICA'", name="america")

@step("join", from="nation", with="america", on="n_regionkey=r_regionkey", kind=semi, name="nations")

@step("join", from="customer", with="nations", on="c_nationkey=n_nationkey", kind=semi, name="customers")

@step("join", from="supplier", with="nation", on="s_nationkey=n_nationkey", on_error=skip, name="suppliers")

@step("filter", from="part", where="p_type == 'ECONOMY ANODIZED STEEL'", name="parts")

@step("join", from="lineitem", with="parts", on="l_partkey=p_partkey", kind=semi, name="lines")

@step(
  "filter",
  from="orders",
  where="o_orderdate >= date('1995-01-01') and o_orderdate <= date('1996-12-31')"
)

@step("join", with="lines", on="o_orderkey=l_orderkey", on_error=skip)

@step("join", with="customers", on="o_custkey=c_custkey", kind=semi)

@step("join", with="suppliers", on="l_suppkey=s_suppkey", on_error=skip)

@step("derive", o_year="year(o_orderdate)", volume="l_extendedprice * (1 - l_discount)")

@step("aggregate", key=[o_year], brazil="sum(n_name == 'BRAZIL' ? volume : 0)", total="sum(volume)")

@step("derive", mkt_share="brazil / total")

@step("select", fields=[o_year, mkt_share])

@step("sort", by=[o_year])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
