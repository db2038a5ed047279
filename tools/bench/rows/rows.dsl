# What `make bench ARGS="-only rows,parquet,disk"` runs.
@herd("bench")
Feature: Rows

  Scenario: Flights

    @source("file://flights.jsonl", name="flights") @contract("contracts.Flight")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    When the late ones are kept

    @step("Weigh")
    And each delay is weighed

    @sink("file://late.jsonl", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  # The same without Go: the engine that is not generated runs it.
  Scenario: Stock

    @source("file://flights.jsonl", name="flights") @contract("contracts.Flight")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    When the late ones are kept

    @step("derive", weight="delay * distance", name="weighed")
    And each delay is weighed

    @sink("file://late.jsonl", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  Scenario: ToParquet

    @source("file://flights.jsonl", name="flights") @contract("contracts.Flight")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    When the late ones are kept

    @step("Weigh")
    And each delay is weighed

    @sink("file://late.parquet", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  Scenario: Parquet

    @source("file://flights.parquet", name="flights") @contract("contracts.Flight")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    When the late ones are kept

    @step("Weigh")
    And each delay is weighed

    @sink("file://late.parquet", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  Scenario: Routes

    @source("file://flights.jsonl", name="flights") @contract("contracts.Route")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    When the late ones are kept

    @step("WeighRoute")
    And each delay is weighed

    @sink("file://late.jsonl", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  Scenario: FlightsCSV

    @source("file://flights.csv", name="flights") @contract("contracts.Flight")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    When the late ones are kept

    @step("Weigh")
    And each delay is weighed

    @sink("file://late.csv", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  Scenario: RoutesCSV

    @source("file://flights.csv", name="flights") @contract("contracts.Route")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    When the late ones are kept

    @step("WeighRoute")
    And each delay is weighed

    @sink("file://late.csv", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  # Steps whose rows do not fit the memory.
  Scenario: Sorted

    @source("file://trips.jsonl", name="trips") @contract("contracts.Trip")
    Given the trips

    @step("sort", by="id", name="sorted")
    When they are sorted

    @sink("file://out.jsonl", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  Scenario: Grouped

    @source("file://trips.jsonl", name="trips") @contract("contracts.Trip")
    Given the trips

    @step("aggregate", key="person", trips="count()", distance="sum(distance)", latest="max(delay)", name="grouped")
    When those of each person are added up

    @sink("file://out.jsonl", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  Scenario: Joined

    @source("file://trips.jsonl", name="trips") @contract("contracts.Trip")
    Given the trips

    @source("file://people.jsonl", name="people") @contract("contracts.Person")
    And the people

    @step("join", from="trips", with="people", on="person=person", name="joined")
    When each trip gets its person

    @sink("file://out.jsonl", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")

  # What waits in the queue of the system group: no node has the label.
  Scenario: Waiting

    @source("file://flights.jsonl", name="flights") @contract("contracts.Flight")
    @requires(label="bench=never")
    Given the flights

    @step("filter", where="delay > 15", name="late")
    @requires(label="bench=never")
    When the late ones are kept

    @sink("file://late.jsonl", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl", name="rejected")
