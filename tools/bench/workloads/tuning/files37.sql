-- Three sensors during one day.
SELECT *
FROM readings
WHERE sensor IN ('sensor-007', 'sensor-123', 'sensor-480') AND read_at >= TIMESTAMP '2024-03-01 04:00:00' AND read_at < TIMESTAMP '2024-03-02 04:00:00'
ORDER BY sensor, read_at
