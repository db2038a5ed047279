# TPC-H Q13: customer distribution.

@source("file://data/customer.parquet")

@source("file://data/orders.parquet")

@step("filter", from="orders", where="o_comment not matches 'special.*requests'")

@step("aggregate", key=[o_custkey], placed="count()", name="counts")

@step("join", from="customer", with="counts", on="c_custkey=o_custkey", kind=left)

@step("derive", c_count="placed ?? 0")

@step("aggregate", key=[c_count], custdist="count()")

@step("sort", by=["-custdist", "-c_count"])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
