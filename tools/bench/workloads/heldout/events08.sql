-- The purchase funnel for each variant of an experiment.
WITH steps AS (
  SELECT session_id, coalesce(variant, 'none') AS arm, min(event_time) FILTER (WHERE event_type = 'view') AS viewed,
    min(event_time) FILTER (WHERE event_type = 'add_to_cart') AS added, max(event_time) FILTER (WHERE event_type = 'purchase') AS bought
  FROM events GROUP BY 1, 2)
SELECT arm, count(viewed) AS viewers, count(*) FILTER (WHERE added > viewed) AS carts, count(*) FILTER (WHERE added > viewed AND bought > added) AS buyers
FROM steps
GROUP BY arm
ORDER BY arm
