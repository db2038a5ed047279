# A model assigns a topic to each support ticket. See README.md for how to run it.
@herd("support") @owner("support@example.org")
Feature: The topics of support tickets

  @param("sure", type=float, default=0.7)
  Scenario: Tickets by topic

    @source("file://data/tickets.csv", name="tickets") @contract("contracts/ticket.odcs.yaml")
    Given the tickets of the day

    @llm("local:tickets", prompt="prompts/topic.md", input=[subject, body], output="contracts/topic.odcs.yaml", key=[id], budget="100000 tokens", name="topics")
    @quality("expression", holds="(confidence ?? 0) >= ${sure}", mustBeLessThan=25, unit=percent, severity=block, name="unsure")
    When a model chooses the topic of each, and is unsure about less than a quarter

    @sink("file://out/review.jsonl", when="(confidence ?? 0) < ${sure}", name="review")
    Then a person reviews those that the model is unsure about

    @sink("file://out/model-labelled-tickets.jsonl", when="otherwise", name="labelled")
    And the others are stored with their model-labelled topic

    @dlq("file://out/rejected.jsonl")

  Examples: topics
    | subject         | body                                  | -> topic |
    | Charged again   | Please refund the second payment.     | billing  |
    | Where is my box | The tracking number shows no courier. | shipping |
