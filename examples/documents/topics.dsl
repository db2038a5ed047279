# Counts the annotations of letters.dsl after each of its runs. See README.md for how to run it.
@herd("support") @schedule(on=[letters])
Scenario: Letters by topic

  @step("sql", on_error=fail)
    """
    WITH latest AS (
      SELECT masked_value ->> 'topic' AS topic, confidence_score
      FROM system.annotations
      WHERE pipeline = 'letters'
      QUALIFY row_number() OVER (PARTITION BY masked_record ORDER BY timestamp DESC) = 1
    )
    SELECT topic, count(*) AS letters, round(min(confidence_score), 2) AS lowest_confidence
    FROM latest GROUP BY topic ORDER BY topic
    """

  @sink("table://letters_by_topic", on_error=fail)
