# Each bidder's latest bid in each auction.

@source("file://data/bids/", follow=true)

@step("sql", name=query)
  """
  SELECT auction, bidder, price, channel, url, ts, extra
  FROM (SELECT *, row_number() OVER (PARTITION BY bidder, auction ORDER BY ts DESC, extra) AS place FROM bids) t
  WHERE place <= 1
  """

@sink("file://out/rows.jsonl")
