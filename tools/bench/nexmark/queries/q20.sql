SELECT b.auction, b.bidder, b.price, b.channel, b.url, CAST(b.ts AS TIMESTAMP(3)) AS ts, b.extra,
  a.item, a.description, a.opening, a.reserve, CAST(a.ts AS TIMESTAMP(3)) AS lot_ts, a.expires, a.seller, a.category, a.extra AS lot_extra
FROM bids b JOIN auctions a ON a.id = b.auction
WHERE a.category = 10
