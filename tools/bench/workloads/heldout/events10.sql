-- The latest event of each user who has given consent.
SELECT user_id, event_time, url, city, user_agent
FROM (
  SELECT *, row_number() OVER (PARTITION BY user_id ORDER BY event_time DESC, event_id DESC) AS recency
  FROM events WHERE has_consent AND user_id IS NOT NULL) e
WHERE recency = 1
