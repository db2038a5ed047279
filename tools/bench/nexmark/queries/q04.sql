-- changelog
SELECT category, avg(winning) AS mean_price
FROM (
  SELECT a.category, max(b.price) AS winning
  FROM auctions a JOIN bids b ON a.id = b.auction
  WHERE b.ts BETWEEN a.ts AND a.expires
  GROUP BY a.id, a.category
) t
GROUP BY category
