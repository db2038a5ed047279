# TPC-H Q17: small-quantity-order revenue.

@source("file://data/part.parquet")

@source("file://data/lineitem.parquet")

@step("filter", from="part", where="p_brand == 'Brand#23' and p_container == 'MED BOX'", name="parts")

@step("join", from="lineitem", with="parts", on="l_partkey=p_partkey", kind=semi, name="lines")

@step("aggregate", key=[l_partkey], usual="mean(l_quantity)", name="means")

@step("join", from="lines", with="means", on="l_partkey=l_partkey", on_error=skip)

@step("filter", where="l_quantity < 0.2 * usual")

@step("aggregate", key=[], total="sum(l_extendedprice)")

@step("derive", avg_yearly="total / 7")

@step("select", fields=[avg_yearly])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
