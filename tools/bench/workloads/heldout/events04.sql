-- Topics of messages.
SELECT CASE WHEN lower(message) LIKE '%refund%' OR lower(message) LIKE '%rückgabe%' THEN 'refund'
    WHEN regexp_matches(message, '(delivery|Lieferung|доставка) (late|verspätet|быстро)') THEN 'delivery' ELSE 'other' END AS topic,
  device, count(*) AS messages, max(length(message)) AS longest
FROM events
WHERE message IS NOT NULL
GROUP BY 1, 2
ORDER BY 1, 2
