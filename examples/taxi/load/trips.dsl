@partitioned(by=day, since="2026-03-02", zone="${zone}")
Scenario: The trips of one day

  @source("file://../data/trips.csv", on_error=fail)

  @step("filter", where="picked_up >= ${start} && picked_up < ${end}", on_error=fail)

  @sink("table://trips", mode=overwrite, time=picked_up, on_error=fail)
