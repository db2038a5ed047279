-- Referring sites.
SELECT regexp_replace(referrer, '^https?://(?:www\.)?([^/]+)/.*$', '\1') AS site, count(*) AS hits, sum(revenue) AS total, min(url) AS example
FROM events
WHERE referrer IS NOT NULL
GROUP BY 1
HAVING count(*) > 20
ORDER BY hits DESC, site
LIMIT 25
