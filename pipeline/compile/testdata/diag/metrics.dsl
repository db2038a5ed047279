Feature: what is wrong with metrics

  @source("file://flights.csv", name="flights") @contract("contracts.Flight") @metrics(port=9100)

  @step("filter", where="delay > 0") @metrics(port=9100)

  @step("Clean", name="a") @metrics(path="/metrics")

  @step("Clean", name="b") @metrics(port="http")

  @step("Clean", name="c") @metrics(port=80)

  @step("Clean", name="d") @metrics(port=9100, path="metrics")

  @step("Clean", name="e") @metrics(port=9100) @metrics(port=9101)

  @sink("file://clean.csv")

  @dlq("file://rejected.jsonl")
