-- Daily health of each firmware version.
SELECT firmware, CAST(read_at AS DATE) AS read_date, count(DISTINCT sensor) AS sensors, count(*) - count(temperature) AS missing,
  sum(CASE WHEN state = 'fault' THEN 1 ELSE 0 END) AS faults, corr(temperature, humidity) AS correlation
FROM readings
GROUP BY 1, 2
ORDER BY 1, 2
