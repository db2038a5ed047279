-- Spikes above a centred moving average.
SELECT sensor, count(*) AS spikes, max(watt_hours - smoothed) AS largest
FROM (
  SELECT sensor, watt_hours, avg(watt_hours) OVER (PARTITION BY sensor ORDER BY read_at ROWS BETWEEN 6 PRECEDING AND 6 FOLLOWING) AS smoothed
  FROM readings) r
WHERE watt_hours > 4 * smoothed
GROUP BY sensor
ORDER BY sensor
