-- Complaints in three languages.
SELECT country, count(*) AS complaints, avg(length(message)) AS mean_length
FROM events
WHERE message ILIKE '%payment failed%' OR message ILIKE '%ошибка%' OR message LIKE '%エラー%'
GROUP BY country
ORDER BY country
