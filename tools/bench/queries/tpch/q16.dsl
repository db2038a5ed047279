# TPC-H Q16: parts and supplier relationship.

@source("file://data/supplier.parquet")

@source("file://data/part.parquet")

@source("file://data/partsupp.parquet")

@step("filter", from="supplier", where="s_comment matches 'Customer.*Complaints'", name="complaints")

@step(
  "filter",
  from="part",
  where="p_brand != 'Brand#45' and p_type not startsWith 'MEDIUM POLISHED' and p_size in [49, 14, 23, 45, 19, 3, 36, 9]",
  name="parts"
)

@step("join", from="partsupp", with="parts", on="ps_partkey=p_partkey", on_error=skip)

@step("join", with="complaints", on="ps_suppkey=s_suppkey", kind=anti)

@step("aggregate", key=[p_brand, p_type, p_size], supplier_cnt="count_distinct(ps_suppkey)")

@step("sort", by=["-supplier_cnt", p_brand, p_type, p_size])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
