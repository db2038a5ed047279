-- Imported goods that businesses bought online in one half-year.
SELECT c.country AS destination, su.country AS origin, sum(s.amount - coalesce(s.discount, 0)) AS net
FROM customers c, suppliers su, channels ch, dates d, sales s
WHERE s.customer_id = c.customer_id AND s.supplier_code = su.supplier_code AND s.channel_id = ch.channel_id AND s.date_id = d.date_id
  AND c.segment IN ('corporate', 'small business') AND ch.is_online AND c.country <> su.country
  AND d.full_date BETWEEN DATE '2023-07-01' AND DATE '2023-12-31'
GROUP BY 1, 2
ORDER BY net DESC, 1, 2
