SELECT p.name, p.city, p.state, a.id AS auction
FROM auctions a JOIN persons p ON p.id = a.seller
WHERE p.state IN ('OR', 'ID', 'CA') AND a.category = 10
