Feature: Wrong tables

  Scenario: Names and keys

  @source("table://a.b.c.d", on_error=skip) @contract("contracts.Flight")

  @sink("table://1st", mode=append)

  @sink("table://flights", mode=upsert, format=csv)

  @sink("table://public.Flights", name=again, mod=append)

  @dlq("table://rejected")

  Scenario: Unknown tables

  @source("table://missing", on_error=skip)

  @source("table://flights", version=0, on_error=skip)

  @step("sql", on_error=skip)
    """
    SELECT * FROM shop.missing
    """

  @sink("file://out.csv")

  @schedule(on=[flights, "a-b"], overlap=skip)
  Scenario: Starts itself

  @source("file://a.csv", on_error=skip) @contract("contracts.Flight")

  @sink("table://flights")

  Scenario: Streaming

  @source("file://in/*.csv", follow=true, on_error=skip) @contract("contracts.Flight")

  @sink("table://flights", on_error=skip)
