-- Daily active users and sessions.
SELECT CAST(event_time AS DATE) AS event_date, count(*) AS hits, count(DISTINCT user_id) AS users, count(DISTINCT session_id) AS sessions
FROM events
WHERE NOT is_bot
GROUP BY 1
ORDER BY 1
