-- The most visited pages, with their audience.
SELECT title, count(*) AS hits, count(DISTINCT user_id) AS users, avg(duration_ms) AS mean_duration
FROM events
WHERE event_type IN ('view', 'click') AND status < 400
GROUP BY title
ORDER BY hits DESC, title
LIMIT 50
