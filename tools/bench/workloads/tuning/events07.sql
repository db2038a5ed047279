-- Visits per user, where 30 idle minutes end a visit.
WITH gaps AS (
  SELECT user_id, event_time, lag(event_time) OVER (PARTITION BY user_id ORDER BY event_time, event_id) AS previous_time
  FROM events WHERE user_id IS NOT NULL),
per_user AS (
  SELECT user_id, sum(CASE WHEN previous_time IS NULL OR event_time > previous_time + INTERVAL '30 minutes' THEN 1 ELSE 0 END) AS visits
  FROM gaps GROUP BY user_id)
SELECT visits, count(*) AS users
FROM per_user
GROUP BY visits
ORDER BY visits
