# A shop keeps its orders in an object store and its customers in a database. Which orders are
# large, and what does each country buy on each day? See README.md for how to run it.
@herd("shop") @owner("ops@example.org")
Feature: The orders of a shop

  @requires(cpu=0.5, memory="256Mi")
  Scenario: Large orders and sales by country

    @source("s3://shop/orders/day=*/*.parquet", name="orders") @contract("contracts/order.odcs.yaml")
    @secret("lake/keys", as="auth")
    Given the orders

    @source("postgres:///shop", table=customers, name="customers") @contract("contracts/customer.odcs.yaml")
    @secret("crm/reader", as="auth")
    And the customers

    @step("join", from="orders", with="customers", on="customer=id", name="known")
    When each order gets its customer

    @sink("kafka:///large-orders", from="known", when="amount >= 400", key=customer, name="large")
    Then the large ones are announced

    @step("aggregate", from="known", key=["day", "country"], orders="count()", amount="sum(amount)", name="sales")
    When the others are summed by day and country

    @step("sort", by=["day", "-amount"])
    And the best country of a day comes first

    @sink("s3://shop/reports/sales.parquet", name="report")
    @secret("lake/keys", as="auth")
    Then the report is stored

    @dlq("file://out/rejected.jsonl")
