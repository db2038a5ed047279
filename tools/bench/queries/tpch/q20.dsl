# TPC-H Q20: potential part promotion.

@source("file://data/nation.parquet")

@source("file://data/supplier.parquet")

@source("file://data/part.parquet")

@source("file://data/partsupp.parquet")

@source("file://data/lineitem.parquet")

@step("filter", from="nation", where="n_name == 'CANADA'", name="canada")

@step("filter", from="part", where="p_name startsWith 'forest'", name="parts")

@step("filter", from="lineitem", where="l_shipdate >= date('1994-01-01') and l_shipdate < date('1995-01-01')")

@step("join", with="parts", on="l_partkey=p_partkey", kind=semi)

@step("aggregate", key=[l_partkey, l_suppkey], quantity="sum(l_quantity)", name="shipped")

@step(
  "join",
  from="partsupp",
  with="shipped",
  on=["ps_partkey=l_partkey", "ps_suppkey=l_suppkey"],
  on_error=skip
)

@step("filter", where="ps_availqty > 0.5 * quantity", name="excess")

@step("join", from="supplier", with="canada", on="s_nationkey=n_nationkey", kind=semi)

@step("join", with="excess", on="s_suppkey=ps_suppkey", kind=semi)

@step("select", fields=[s_name, s_address])

@step("sort", by=[s_name])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
