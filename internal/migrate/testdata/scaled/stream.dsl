Feature: A stream whose step scales
  Scenario: Count by key
    @source("file://in/*.csv", name="rows", follow=true, on_error=fail)
    Given rows
    @step("aggregate", name="count", key=[key], n="count()", on_error=fail) @parallel(2, max=4)
    @window(tumbling=1m, time=at)
    When they are counted
    @sink("file://out.csv", name="out", on_error=fail)
    Then they are stored
