@module("bronze")
Feature: later

  Scenario: things that are not built

    @source("s3://bucket/a.csv", name="a") @retry(3) @contract("contracts.Flight")
    Given a

    @source("file://a.lines", name="b") @contract("contracts.Flight")
    Given b

    @source("file://f.csv", name="f", nonfinite=null) @contract("contracts.Flight")
    Given f

    @step("filter", from="f", where="true", reads="x")
    Then one

    @step("JoinAirport", from="f", with="f", on="origin", kind=left, within=1h)
    Then five

    @window(tumbling=1h)
    @step("aggregate", name="agg", from="f", key="origin", n="sum(delay)")
    Then six

    @step("limit", n=1)
    Then seven

    @sink("file://out/{origin}.parquet", from="f.late")
    @secret("s", as="auth")
    And stored

    @sink("kafka://user:secret@host/topic", from="f", name="k")
    And stored

  Examples: agg from "testdata/x"
