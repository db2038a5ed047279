-- Temperatures far above a sensor's mean.
WITH usual AS (SELECT sensor, avg(temperature) AS mean, stddev(temperature) AS deviation FROM readings WHERE state = 'ok' GROUP BY sensor)
SELECT r.sensor, count(*) AS outliers, max(r.temperature) AS highest, max(r.read_at) AS latest
FROM readings r JOIN usual u ON u.sensor = r.sensor
WHERE r.temperature > u.mean + 2.5 * u.deviation
GROUP BY r.sensor
ORDER BY r.sensor
