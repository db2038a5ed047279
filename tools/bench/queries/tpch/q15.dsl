# TPC-H Q15: top supplier.

@source("file://data/supplier.parquet")

@source("file://data/lineitem.parquet")

@step("filter", from="lineitem", where="l_shipdate >= date('1996-01-01') and l_shipdate < date('1996-04-01')")

@step("aggregate", key=[l_suppkey], total_revenue="sum(l_extendedprice * (1 - l_discount))", name="revenue")

@step("aggregate", key=[], most="max(total_revenue)", name="highest")

@step("join", from="revenue", with="highest", on="total_revenue=most", kind=semi, name="best")

@step("join", from="supplier", with="best", on="s_suppkey=l_suppkey", on_error=skip)

@step("select", fields=[s_suppkey, s_name, s_address, s_phone, total_revenue])

@step("sort", by=[s_suppkey])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
