Feature: Steps in separate slices
  Scenario: Total by key
    @source("file://rows.csv", name="rows", on_error=fail)
    Given rows
    @step("derive", twice="2 * n", on_error=fail) @requires(memory=100Mi)
    When they are doubled
    @step("aggregate", key=[key], total="sum(twice)", on_error=fail) @requires(memory=120Mi)
    And added
    @step("sort", by=[key], on_error=fail)
    And sorted
    @sink("file://out.csv", name="out", on_error=fail)
    Then they are stored
