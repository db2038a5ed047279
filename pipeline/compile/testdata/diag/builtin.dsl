@source("file://flights.csv", name="f") @contract("contracts.Flight")

@step("sort", name="s1", from="f", by=["-dely", "origin", "-origin", "-"])

@step("sort", name="s2", from="f", key="origin")

@step("limit", name="l1", from="f", n=x, m=3)

@step("limit", name="l2", from="f")

@step("rename", name="r1", from="f", Date="date", gate="origin", when_="dely", a="price", b="price")

@step("rename", name="r2", from="f")

@step("rename", name="r3", from="f", gate="origin")

@step("distinct", name="d1", from="f", key=["gat", "date", "date"], by="x")

@step("dedupe", name="d2", from="f")

@source("file://airports.csv", name="p") @contract("contracts.Airport")

@step("select", name="short", from="f", fields=["origin", "delay"])

@step("derive", name="long", from="short", delay="delay * 2")

@step("union", name="u1", from=["short", "p"])

@step("union", name="u2", from="short")

@step("union", name="u3", from=["short", "long"], n=3)

@sink("file://u4.csv", from=["short", "long"])

@sink("file://out.csv", from=["s1", "s2", "l1", "l2", "r1", "r2", "r3", "d1", "d2"])

@step("join", name="j1", from="f", on="origin=iata")

@step("join", name="j2", from="f", with="p", on=["orign=code", "delay=size", "price=size"], by="x")

@step("join", name="j3", from="f", with="p", kind=outer)

@step("rename", name="taken", from="p", f_date="name")

@step("join", name="j4", from="taken", with="f", on="code=origin", kind=left)

@step("join", name="j5", from="j4", with="f", on="code=origin", kind=left)

@sink("file://joins.csv", from=["j1", "j2", "j3", "j5"])

@step("sample", name="m1", from="f", n=3, fraction=0.1)

@step("sample", name="m2", from="f", fraction=10, seed=x)

@step("sample", name="m3", from="f")

@step("cast", name="c1", from="f", dely="int64", date="int64", gate="text", delay="flot64", price="int8")

@step("cast", name="c2", from="f")

@step("cast", name="c3", from="f", price="decimal(10, 2)", delay="numeric", date="decimal(2)", gate="[]string")

@step("explode", name="e1", from="f", field="gate")

@step("explode", name="e2", from="f", fields="gate")

@step("derive", name="v1", from="f", a="origin in gate", b="split(origin, '-') < split(gate, '-')", c="decimal(price, 39)", d="decimal(price, 20) * decimal(price, 20)", e="delay.name", g="1.5 in split(origin, '-')")

@sink("file://samples.csv", from=["m1", "m2", "m3", "c1", "c2", "c3", "e1", "e2", "v1"])

@step("aggregate", name="a1", from="f", key="gate", a="percentile(delay)", b="percentile(delay, 90)", c="stddev(origin)", d="median(date)", e="first()", g="cout(delay)")

@sink("file://sums.csv", from="a1")

@sink("file://unions.csv", from=["u1", "u2", "u3"])

@dlq("file://rejected.jsonl")
