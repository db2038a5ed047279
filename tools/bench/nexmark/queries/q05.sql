WITH counts AS (
  SELECT auction, window_start, window_end, COUNT(*) AS n
  FROM TABLE(HOP(TABLE bids, DESCRIPTOR(ts), INTERVAL '2' SECOND, INTERVAL '10' SECOND))
  GROUP BY auction, window_start, window_end
), highest AS (
  SELECT window_start, window_end, MAX(n) AS most FROM counts GROUP BY window_start, window_end
)
SELECT c.auction, c.n
FROM counts c JOIN highest h ON c.window_start = h.window_start AND c.window_end = h.window_end AND c.n = h.most
