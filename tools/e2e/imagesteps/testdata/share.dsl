@param("device")
Scenario: A Python step with a GPU

  @source("file://in.csv")

  @step("share.py:Share", input=[n], output="share.odcs.yaml", python="/opt/python/bin/python3", device="${device}")
  @requires(system="ml", gpu=1, memory=256Mi)

  @sink("file://shares.csv")

  @dlq("file://rejected.jsonl")
