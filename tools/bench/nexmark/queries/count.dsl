# The bids of each auction in each ten seconds. This is no query of Nexmark.

@source("file://data/bids/", follow=true)

@step("aggregate", key=[auction], n="count()") @window(tumbling=10s, time=ts, lateness=4s)

@sink("file://out/rows.jsonl")
