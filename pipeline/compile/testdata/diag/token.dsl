@source("file://flights.csv", name="flights", on_error=fail) @contract("contracts.Flight") @token("vault")

@step("Clean", on_error=fail) @token("vault") @token("vault") @token("") @token("${system}")

@sink("file://out.csv", on_error=fail)
