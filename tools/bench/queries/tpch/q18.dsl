# TPC-H Q18: large volume customer.

@source("file://data/customer.parquet")

@source("file://data/orders.parquet")

@source("file://data/lineitem.parquet")

@step("aggregate", from="lineitem", key=[l_orderkey], quantity="sum(l_quantity)")

@step("filter", where="quantity > 300", name="large")

@step("join", from="orders", with="large", on="o_orderkey=l_orderkey", on_error=skip, name="placed")

@step("join", from="customer", with="placed", on="c_custkey=o_custkey", on_error=skip)

@step("select", fields=[c_name, c_custkey, o_orderkey, o_orderdate, o_totalprice, quantity])

@step("sort", by=["-o_totalprice", o_orderdate])

@step("limit", n=100)

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
