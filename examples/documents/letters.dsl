# A model assigns a topic to each letter in a folder of PDF files. See README.md for how to run it.
@herd("support")
Scenario: Label the letters

  @source("file://letters/*.pdf", format=blob, name="files")
  Given one row for each file

  @step("extract.py:extract", input=[content], output="contracts/text.odcs.yaml")
  @requires(system="python", packages="build/site-packages")
  When Python extracts their text

  @step("select", fields=[path, subject, body], name="texts")
  And the bytes are dropped

  @llm("local:tickets", prompt="prompts/topic.md", input=[subject, body], output="contracts/topic.odcs.yaml", key=[path], budget="100000 tokens", name="topics")
  And a model chooses the topic of each, which becomes an annotation

  @sink("table://letters")
  Then they are stored with their model-labelled topic

  @dlq("file://out/rejected.jsonl")
