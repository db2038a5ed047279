-- The longest outages.
SELECT sensor, min(read_at) AS began, count(*) AS periods
FROM (
  SELECT sensor, read_at, state, sum(CASE WHEN state = 'ok' THEN 1 ELSE 0 END) OVER (PARTITION BY sensor ORDER BY read_at ROWS UNBOUNDED PRECEDING) AS outage
  FROM readings) r
WHERE state <> 'ok'
GROUP BY sensor, outage
ORDER BY periods DESC, sensor, began
LIMIT 50
