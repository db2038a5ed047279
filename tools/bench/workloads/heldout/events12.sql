-- Weekly retention by cohort.
WITH activity AS (SELECT DISTINCT user_id, date_trunc('week', event_time) AS active_week FROM events WHERE user_id IS NOT NULL),
cohorts AS (SELECT user_id, min(active_week) AS first_week FROM activity GROUP BY user_id)
SELECT first_week, active_week, count(*) AS users
FROM activity JOIN cohorts USING (user_id)
GROUP BY first_week, active_week
ORDER BY first_week, active_week
