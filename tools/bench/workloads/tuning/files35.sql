-- Energy use by region and hour of the day.
SELECT st.region, extract(hour FROM r.read_at) AS hour_number, sum(r.watt_hours) AS energy, median(r.temperature) AS usual_temperature
FROM readings r JOIN stores st USING (store_id)
GROUP BY 1, 2
ORDER BY 1, 2
