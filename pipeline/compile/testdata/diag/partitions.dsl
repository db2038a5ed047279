Feature: Wrong partitions

  @partitioned(by=days, since="2026-03-01") @param("start")
  Scenario: Unknown unit

  @source("file://in.csv", on_error=skip) @contract("contracts.Flight")

  @sink("table://a", on_error=skip)

  @partitioned(by=week, since="2026-03-01", lookback=2)
  Scenario: Starts on a Sunday

  @source("file://in.csv", on_error=skip) @contract("contracts.Flight")

  @sink("table://a", mode=overwrite, on_error=skip)

  @sink("table://b", mode=overwrite, time=missing, on_error=skip)

  @sink("table://c", mode=append, time=Origin, on_error=skip)

  @partitioned(by=hour, since="2026-03-01", zone="Europe/Paris") @schedule("@hourly", missed=skip)
  Scenario: Hours in a zone

  @source("file://in.csv", on_error=skip) @contract("contracts.Flight")

  @sink("table://a", mode=overwrite, time=origin, on_error=skip)

  Scenario: No partitions

  @source("file://in.csv", on_error=skip) @contract("contracts.Flight")

  @sink("table://a", mode=overwrite, time=Origin, on_error=skip)
