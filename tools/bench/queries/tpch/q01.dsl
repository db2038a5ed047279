# TPC-H Q1: pricing summary report.

@source("file://data/lineitem.parquet")

@step("filter", where="l_shipdate <= date('1998-09-02')")

@step(
  "aggregate",
  key=[l_returnflag, l_linestatus],
  sum_qty="sum(l_quantity)",
  sum_base_price="sum(l_extendedprice)",
  sum_disc_price="sum(l_extendedprice * (1 - l_discount))",
  sum_charge="sum(l_extendedprice * (1 - l_discount) * (1 + l_tax))",
  avg_qty="mean(l_quantity)",
  avg_price="mean(l_extendedprice)",
  avg_disc="mean(l_discount)",
  count_order="count()"
)

@step("sort", by=[l_returnflag, l_linestatus])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
