# The bids and prices of each auction and day. Flink's mean of integers is rounded down.

@source("file://data/bids/", follow=true)

@step("sql", name=query)
  """
  SELECT auction, strftime(ts, '%Y-%m-%d') AS bid_day,
    count(*) AS total_bids,
    count(*) FILTER (WHERE price < 10000) AS rank1_bids,
    count(*) FILTER (WHERE price >= 10000 AND price < 1000000) AS rank2_bids,
    count(*) FILTER (WHERE price >= 1000000) AS rank3_bids,
    min(price) AS min_price, max(price) AS max_price, CAST(floor(avg(price)) AS BIGINT) AS mean_price, sum(price) AS sum_price
  FROM bids
  GROUP BY auction, strftime(ts, '%Y-%m-%d')
  """

@sink("file://out/rows.jsonl")
