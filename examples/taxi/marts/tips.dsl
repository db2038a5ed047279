@schedule(on=[trips_by_week])
Scenario: Tips as a share of the fares

  @step("sql", on_error=fail)
    """
    SELECT borough, round(100 * sum(tips) / sum(fares), 1) AS tip_percent
    FROM trips_by_week
    GROUP BY borough
    HAVING sum(trips) >= ${min_trips}
    ORDER BY borough
    """

  @sink("table://tips", on_error=fail)
