@source("file://a.csv", name="a", on_error=skip) @contract("contracts.Flight")

@step("join", with="a", on="origin", name="pairs")

@step("select", fields=[origin], name="few")

@sink("file://out/a.csv", name="all")

@sink("file://out/b.csv", from="a.rejected")

@sink("file://out/c.csv", from="pairs.rejected")

@sink("file://out/d.csv", from="few.unmatched")

@sink("file://out/e.csv", from="few.rejected")

@sink("file://out/f.csv", from="pairs.unmatched", when="delay > 0")
