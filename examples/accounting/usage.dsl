# Reserved and used CPU hours, by account and user. Run it with:
# runink accounting > jobs.jsonl && runink run --local usage.dsl
Feature: Use of the cluster

  Scenario: Hours by account and user

    @source("file://jobs.jsonl", name="jobs")
    Given the accounting of batch jobs and pipelines

    @step("derive", reserved="elapsed_seconds * cpus / 3600", used="(user_cpu_seconds + system_cpu_seconds) / 3600")
    When reserved and used processor time are in hours

    @step("aggregate", key=["account", "user"], attempts="count()", reserved_hours="sum(reserved)", used_hours="sum(used)")
    And they are summed

    @sink("file://usage.csv")
    Then they are written

    @dlq("file://rejected.jsonl")
