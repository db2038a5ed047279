# TPC-H Q7: volume shipping.

@source("file://data/nation.parquet")

@source("file://data/supplier.parquet")

@source("file://data/customer.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step("filter", from="nation", where="n_name in ['FRANCE', 'GERMANY']", name="nations")

@step("join", from="supplier", with="nations", on="s_nationkey=n_nationkey", on_error=skip)

@step("rename", supp_nation="n_name", name="suppliers")

@step("join", from="customer", with="nations", on="c_nationkey=n_nationkey", on_error=skip)

@step("rename", cust_nation="n_name", name="customers")

@step("join", from="orders", with="customers", on="o_custkey=c_custkey", on_error=skip, name="placed")

@step(
  "filter",
  from="lineitem",
  where="l_shipdate >= date('1995-01-01') and l_shipdate <= date('1996-12-31')"
)

@step("join", with="suppliers", on="l_suppkey=s_suppkey", on_error=skip)

@step("join", with="placed", on="l_orderkey=o_orderkey", on_error=skip)

@step("filter", where="supp_nation != cust_nation")

@step("derive", l_year="year(l_shipdate)")

@step("aggregate", key=[supp_nation, cust_nation, l_year], revenue="sum(l_extendedprice * (1 - l_discount))")

@step("sort", by=[supp_nation, cust_nation, l_year])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
