# TPC-H Q2: minimum cost supplier.

@source("file://data/region.parquet")

@source("file://data/nation.parquet")

@source("file://data/supplier.parquet")

@source("file://data/part.parquet")

@source("file://data/partsupp.parquet")

@step("filter", from="region", where="r_name == 'EUROPE'", name="europe")

@step("join", from="nation", with="europe", on="n_regionkey=r_regionkey", kind=semi, name="nations")

@step("join", from="supplier", with="nations", on="s_nationkey=n_nationkey", on_error=skip, name="suppliers")

@step("filter", from="part", where="p_size == 15 and p_type endsWith 'BRASS'", name="parts")

@step("join", from="partsupp", with="parts", on="ps_partkey=p_partkey", on_error=skip)

@step("join", with="suppliers", on="ps_suppkey=s_suppkey", on_error=skip, name="offers")

@step("aggregate", key=[ps_partkey], least="min(ps_supplycost)", name="cheapest")

@step("join", from="offers", with="cheapest", on=["ps_partkey=ps_partkey", "ps_supplycost=least"], kind=semi)

@step("rename", p_partkey="ps_partkey")

@step("select", fields=[s_acctbal, s_name, n_name, p_partkey, p_mfgr, s_address, s_phone, s_comment])

@step("sort", by=["-s_acctbal", n_name, s_name, p_partkey])

@step("limit", n=100)

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
