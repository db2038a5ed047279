-- Load times by section of the site.
SELECT split_part(url, '/', 4) AS section, browser, median(load_ms) AS p50, percentile_cont(0.95) WITHIN GROUP (ORDER BY load_ms) AS p95,
  sum(bytes_sent) AS traffic
FROM events
GROUP BY 1, 2
ORDER BY 1, 2
