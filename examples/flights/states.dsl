# The ten states with the longest flight delays, from two files and without Go code. Run it with:
# runink run --local states.dsl
Feature: Late flights by state

  Scenario: The latest ten

    @source("file://data/flights.jsonl", name="flights")
    Given the flights

    @source("file://data/airports.csv", name="airports")
    And the airports

    @step("join", from="flights", with="airports", on="origin=iata")
    When the airport is joined

    @step("aggregate", key=["state"], flights="count()", mean_delay="mean(delay)", name="states")
    And delays are summed by state

    @step("sort", by=["-mean_delay"])
    And the latest come first

    @step("limit", n=10)
    And ten are kept

    @sink("-", format=csv)
    Then they are shown

    @dlq("file://out/states-rejected.jsonl")
