@source("file://f.csv", name="f") @contract("contracts.Flight")

@step("Tuned", from=f, lest=3, small=300) @retry(0, backoff=soon)

@step("Stateful", name=without)

@step("filter", where="true") @retry(2)

@discard("why", name=dropped)

@sink("file://out.csv", from=dropped)

@dlq("file://rejected.jsonl")
