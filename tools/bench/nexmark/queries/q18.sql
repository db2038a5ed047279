-- changelog
SELECT auction, bidder, price, channel, url, ts, extra
FROM (SELECT *, row_number() OVER (PARTITION BY bidder, auction ORDER BY ts DESC, extra) AS place FROM bids) t
WHERE place <= 1
