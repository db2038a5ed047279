SELECT auction, bidder, price * 0.908 AS euros,
  CASE WHEN HOUR(ts) BETWEEN 8 AND 18 THEN 'day' WHEN HOUR(ts) BETWEEN 7 AND 19 THEN 'other' ELSE 'night' END AS daytime,
  ts, extra, CHAR_LENGTH(extra) - CHAR_LENGTH(REPLACE(extra, 'c', '')) AS letters
FROM bids
WHERE price * 0.908 > 1000000 AND price * 0.908 < 50000000
