SELECT id1, id2, sum(v1) AS v1 FROM facts GROUP BY id1, id2
