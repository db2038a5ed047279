-- 90 days of web events, roughly in time order, with long texts, several languages and nulls.
COPY (
  SELECT i AS event_id,
    TIMESTAMP '2024-01-01' + to_seconds(i * 90 * 86400 // ${rows} + pick(i, 3, 60)) AS event_time,
    nullable(visit, 4, 8, person) AS user_id,
    printf('%016x', hash(visit)) AS session_id,
    mostly_first(i, 5, ['view', 'click', 'scroll', 'search', 'add_to_cart', 'purchase', 'error', 'feedback']) AS event_type,
    'https://' || mostly_first(page, 6, ['www', 'shop', 'help', 'blog']) || '.example.com/'
      || one_of(page, 7, ['products', 'offers', 'articles', 'account', 'checkout', 'search']) || '/' || page
      || coalesce(nullable(i, 8, 70, '?utm_source=' || one_of(i, 9, ['mail', 'social', 'partner']) || '&click=' || pick(i, 10, 1000000000)), '') AS url,
    phrase(page, 11) || ' | ' || phrase(page, 12) AS title,
    nullable(visit, 13, 35, 'https://' || one_of(visit, 14, ['www.', '']) || 'site' || skewed(visit, 15, 3000) || '.example.org/p/' || pick(visit, 16, 50000)) AS referrer,
    CASE WHEN event_type = 'search' THEN phrase(skewed(i, 17, 50000), 18) END AS search_text,
    nullable(i, 19, 60, concat_ws('. ', phrase(i, 20), phrase(i, 21), phrase(i, 22), phrase(i, 23), 'ref ' || pick(i, 24, 1000000),
      nullable(i, 25, 70, concat_ws(', ', phrase(i, 26), phrase(i, 27), phrase(i, 28), phrase(i, 29), phrase(i, 30), phrase(i, 31))))) AS message,
    mostly_first(person, 32, ['Chrome', 'Safari', 'Firefox', 'Edge', 'Opera']) AS browser,
    mostly_first(person, 33, ['Android', 'Windows', 'iOS', 'macOS', 'Linux']) AS os,
    'Mozilla/5.0 (' || os || ') AppleWebKit/537.36 (KHTML, like Gecko) ' || browser || '/' || (100 + pick(person, 34, 30)) || '.0' AS user_agent,
    mostly_first(person, 35, ['phone', 'desktop', 'tablet']) AS device,
    one_of(person, 36, [360, 390, 768, 1280, 1920, 2560]) AS screen_width,
    nullable(visit, 37, 2, country(person, 38)) AS country,
    nullable(visit, 39, 10, city(person, 40)) AS city,
    concat_ws('.', 10, pick(person, 41, 256), pick(person, 42, 256), pick(visit, 43, 4)) AS ip,
    nullable(visit, 44, 75, 'campaign-' || skewed(visit, 45, 300)) AS campaign,
    nullable(person, 46, 50, one_of(person, 47, ['control', 'a', 'b'])) AS variant,
    CASE WHEN event_type = 'error' THEN one_of(i, 48, [403, 404, 500, 503]) ELSE mostly_first(i, 48, [200, 304, 302]) END AS status,
    nullable(i, 49, 2, 20 + skewed(i, 50, 8000))::INTEGER AS load_ms,
    nullable(i, 51, 15, skewed(i, 52, 600000))::INTEGER AS duration_ms,
    200 + skewed(i, 53, 2000000) AS bytes_sent,
    nullable(i, 54, 40, pick(i, 55, 1001) / 1000) AS scroll_depth,
    CASE WHEN event_type = 'purchase' THEN money(i, 56, 40000) END AS revenue,
    pick(person, 57, 100) < 3 AS is_bot,
    nullable(person, 58, 20, pick(person, 59, 10) < 7) AS has_consent
  FROM (
    SELECT i, i // 8 + pick(i, 0, 12) AS visit, skewed(visit, 1, ${rows} // 15) AS person, skewed(i, 2, ${rows} // 20) AS page
    FROM range(${rows}) t(i))
) TO 'events.parquet';
