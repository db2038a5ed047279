-- A profile of the columns.
SELECT count(*) AS total, count(user_id) AS with_user, count(city) AS with_city, count(DISTINCT campaign) AS campaigns, count(DISTINCT ip) AS addresses,
  min(event_time) AS earliest, max(event_time) AS latest, avg(load_ms) AS mean_load, stddev(load_ms) AS load_deviation, avg(scroll_depth) AS mean_depth,
  sum(duration_ms) AS duration, sum(bytes_sent) AS traffic, sum(revenue) AS income, max(length(search_text)) AS longest_search
FROM events
