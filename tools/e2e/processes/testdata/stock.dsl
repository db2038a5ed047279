@herd("shop")
Feature: Orders without Go

  Scenario: Paid orders by shop

    @source("file://orders.jsonl", name="orders", on_error=fail)
    Given the orders

    @step("filter", where="amount > 0", on_error=fail)
    When the paid ones are kept

    @step("aggregate", key=["shop"], orders="count()", name="shops")
    And they are counted by shop

    @sink("file://shops.jsonl", name="shops_out")
    Then the counts are kept
