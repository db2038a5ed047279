# Applies the model that train.sbatch writes. See docs/jobs/gpu-site.md.
@herd("analytics")
Feature: Pump maintenance

  Scenario: Risk of failure

    @source("file://readings.csv")
    Given the latest reading of each pump

    @step("pumps.py:Score", input=[celsius, vibration], output="risk.odcs.yaml", files=["model.json"], model="model.json", python="/opt/python/bin/python3")
    @requires(system="ml", gpu=1)
    When the model estimates the risk

    @sink("file://out/risks.csv")
    Then the risks are stored

    @dlq("file://out/rejected.jsonl")
