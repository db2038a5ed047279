# Follows a shop's database. Keeps the revenue of each city in PostgreSQL, and a copy of
# the orders in Iceberg. See README.md for how to run it.
@herd("revenue")
Feature: The revenue of a chain of shops

  @checkpoint(every=1s)
  Scenario: Revenue by city

    @source("postgres://localhost:5432/postgres", table=orders, name="orders", follow=true, added_columns=added)
    @contract("contracts/order.odcs.yaml")
    @secret("db/user", as="auth")
    Given the orders and their changes

    @source("postgres://localhost:5432/postgres", table=shops, name="shops", follow=true) @contract("contracts/shop.odcs.yaml")
    @secret("db/user", as="auth")
    And the shops, which can move to another city

    @step("sql", name="by_city")
    @quality("nullValues", column=city)
    When the paid orders of each city are summed
      """
      SELECT s.city, count(*) AS orders, sum(o.amount) AS total, max(o.amount) AS largest
      FROM orders o JOIN shops s ON s.id = o.shop
      WHERE o.status = 'paid'
      GROUP BY s.city
      """

    @sink("postgres://localhost:5432/postgres", table=revenue, mode=upsert, key=city, name="report")
    @secret("db/user", as="auth")
    Then the table revenue has the current totals

    @sink("iceberg://s3://lake/orders", endpoint="http://localhost:9000", region="us-east-1", from="orders", name="copy",
          mode=upsert, key=id, operation=op, added_columns=added, every=5s)
    @secret("lake/keys", as="auth")
    And the lake has the current orders, with any columns that they gain

    @dlq("file://out/rejected.jsonl")
