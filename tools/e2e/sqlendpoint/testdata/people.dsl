Scenario: Load the people

  @source("file://people.csv", on_error=fail) @contract("people.odcs.yaml")

  @sink("table://people", on_error=fail)
