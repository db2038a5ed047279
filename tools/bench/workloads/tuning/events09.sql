-- The slowest server errors, with all their columns.
SELECT *
FROM events
WHERE status >= 500 AND url LIKE '%/checkout/%' AND load_ms IS NOT NULL
ORDER BY load_ms DESC, event_id
LIMIT 20
