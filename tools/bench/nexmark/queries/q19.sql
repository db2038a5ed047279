-- changelog
SELECT auction, bidder, price, channel, url, ts, extra, place
FROM (SELECT *, row_number() OVER (PARTITION BY auction ORDER BY price DESC, extra) AS place FROM bids) t
WHERE place <= 10
