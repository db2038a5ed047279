# A model in Python assigns a topic to each support ticket. See README.md for how to run it.
@herd("support")
Feature: The topics of support tickets

  Scenario: Tickets by topic

    @source("file://../tickets/data/tickets.csv")
    Given the tickets of the day

    @step("topics.py:Classify", input=[subject, body], output="contracts/topic.odcs.yaml", files=["model.json"], model="model.json")
    @requires(system="ml")
    When a model chooses the topic of each

    @sink("file://out/model-labelled-tickets.parquet", name="labelled")
    Then they are stored with their model-labelled topic

    @dlq("file://out/rejected.jsonl")

  Examples: Classify
    | subject           | body                                  | -> topic |
    | Charged again     | Please refund the second payment.     | billing  |
    | Where is my box   | The tracking number shows no courier. | shipping |
    | Doppelt abgebucht | Meine Karte wurde zweimal belastet.   | !step    |
