# TPC-H Q22: global sales opportunity.

@source("file://data/customer.parquet")

@source("file://data/orders.parquet")

@step("derive", from="customer", cntrycode="substring(c_phone, 0, 2)")

@step(
  "filter",
  where="cntrycode in ['13', '31', '23', '29', '30', '18', '17'] and c_acctbal > 0",
  name="customers"
)

@step("aggregate", key=[], usual="mean(c_acctbal)", name="average")

@step("join", from="customers", with="average", kind=cross)

@step("filter", where="c_acctbal > usual", name="rich")

@step("join", from="rich", with="orders", on="c_custkey=o_custkey", kind=anti)

@step("aggregate", key=[cntrycode], numcust="count()", totacctbal="sum(c_acctbal)")

@step("sort", by=[cntrycode])

@sink("file://out/result.parquet")

@dlq("file://out/rejected.jsonl")
