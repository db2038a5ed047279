-- changelog
SELECT id, item, description, opening, reserve, ts, expires, seller, category, extra, auction, bidder, price, bid_ts, bid_extra
FROM (
  SELECT a.*, b.auction, b.bidder, b.price, b.ts AS bid_ts, b.extra AS bid_extra,
    row_number() OVER (PARTITION BY a.id ORDER BY b.price DESC, b.ts, b.extra) AS place
  FROM auctions a JOIN bids b ON a.id = b.auction
  WHERE b.ts BETWEEN a.ts AND a.expires
) t
WHERE place <= 1
