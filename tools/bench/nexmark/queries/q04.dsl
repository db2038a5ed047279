# The mean winning price in each category. Flink's mean of integers is rounded down.

@source("file://data/auctions/", follow=true)

@source("file://data/bids/", follow=true)

@step("sql", name=query)
  """
  SELECT category, CAST(floor(avg(winning)) AS BIGINT) AS mean_price
  FROM (
    SELECT a.category, max(b.price) AS winning
    FROM auctions a JOIN bids b ON a.id = b.auction
    WHERE b.ts BETWEEN a.ts AND a.expires
    GROUP BY a.id, a.category
  ) t
  GROUP BY category
  """

@sink("file://out/rows.jsonl")
