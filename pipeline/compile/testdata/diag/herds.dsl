@source("file://in.csv", on_error=fail) @herd("analytics")
@contract("contracts.Flight")

@step("limit", n=1) @herd("analytics")

@sink("file://out.csv", on_error=fail) @herd("finance")
