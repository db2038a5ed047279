-- One reading from each of 500 sensors every ten minutes, in files of 2,048 rows.
COPY (
  SELECT printf('sensor-%03d', i % 500) AS sensor, pick(i % 500, 300, 400)::INTEGER AS store_id,
    TIMESTAMP '2024-03-01' + to_seconds(i // 500 * 600 + pick(i, 301, 300)) AS read_at,
    nullable(i, 302, 3, (pick(i % 500, 303, 2000) + skewed(i, 304, 1500)) / 100) AS temperature,
    nullable(i, 305, 10, 20 + pick(i, 306, 70))::INTEGER AS humidity, skewed(i, 307, 5000) AS watt_hours,
    CASE WHEN pick(i, 308, 100) < 4 THEN one_of(i, 309, ['low battery', 'fault']) ELSE 'ok' END AS state,
    'v2.' || (pick(i % 500, 310, 4) + i * 3 // ${rows}) AS firmware
  FROM range(${rows}) t(i)
) TO 'readings' (FORMAT parquet, ROW_GROUP_SIZE 2048, ROW_GROUPS_PER_FILE 1);
