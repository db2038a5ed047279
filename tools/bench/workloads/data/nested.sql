-- Orders as documents, with four items on average. Structs, lists and their members can be null, and lists can be empty.
COPY (
  SELECT i AS order_id, TIMESTAMP '2024-01-01' + to_seconds(i * 4 * 366 * 86400 // ${rows}) AS placed_at,
    mostly_first(i, 201, ['delivered', 'shipped', 'open', 'cancelled']) AS status,
    {id: person, email: 'user' || person || '@mail' || skewed(person, 202, 40) || '.example', tier: mostly_first(person, 203, ['basic', 'silver', 'gold']),
      address: {country: country(person, 204), city: city(person, 205),
        geo: nullable(person, 206, 10, {lat: pick(person, 207, 120000) / 1000 - 60, lon: pick(person, 208, 360000) / 1000 - 180})}} AS buyer,
    {kind: mostly_first(i, 209, ['card', 'wallet', 'invoice', 'voucher']), total: money(i, 210, 90000),
      risk: {score: nullable(i, 211, 5, skewed(i, 212, 1000) / 1000), flagged: pick(i, 213, 100) < 2}} AS payment,
    CASE WHEN status IN ('delivered', 'shipped') THEN
      {carrier: one_of(i, 214, ['Post', 'Express', 'Courier', 'Freight']), shipped_at: placed_at + to_hours(1 + skewed(i, 215, 200)),
        fee: money(i, 216, 2000), note: nullable(i, 217, 70, phrase(i, 218))} END AS shipping,
    [{product_id: skewed(k, 219, ${rows} // 100)::INTEGER, quantity: (1 + skewed(k, 220, 6))::INTEGER, price: money(k, 221, 20000),
      details: {colour: nullable(k, 222, 25, one_of(k, 223, ['black', 'white', 'red', 'blue', 'écru'])), grams: 10 + skewed(k, 224, 9000)}}
      FOR k IN range(i * 8, i * 8 + 1 + pick(i, 225, 7))] AS items,
    nullable(i, 226, 10, [mostly_first(k, 227, ['repeat', 'mobile', 'sale', 'gift', 'priority', 'fragile', 'bulk', 'première'])
      FOR k IN range(i * 4, i * 4 + pick(i, 228, 4))]) AS tags
  FROM (SELECT i, skewed(i, 200, ${rows} // 20) AS person FROM range(${rows} // 4) t(i))
) TO 'orders.parquet';
