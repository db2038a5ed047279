@use("lib/fares")
@partitioned(by=week, since="2026-03-02", zone="${zone}")
@schedule(on=[trips])
Scenario: The totals of one week

  @source("table://trips", name=all_trips, on_error=fail)

  @step("filter", name=week, where="picked_up >= ${start} && picked_up < ${end}", on_error=fail)

  @step("sql", name=totals, file="fares/totals.sql", tables=["input=week"], on_error=fail)

  @step("sql", on_error=fail)
    """
    SELECT ${start} AS week, * FROM totals ORDER BY borough
    """

  @sink("table://trips_by_week", mode=overwrite, time=week, on_error=fail)
