SELECT borough, count(*) AS trips, sum(fare) AS fares, sum(tip) AS tips
FROM input
GROUP BY borough
