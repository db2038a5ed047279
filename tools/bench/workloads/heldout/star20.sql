-- Return rates by promotion medium and customer segment, with all subtotals.
SELECT pr.medium, c.segment, grouping(pr.medium, c.segment) AS subtotal, count(*) AS lines,
  avg(CASE WHEN s.is_returned THEN 1 ELSE 0 END) AS return_rate, sum(s.discount) AS discounts
FROM sales s LEFT JOIN promotions pr ON pr.promotion_id = s.promotion_id LEFT JOIN customers c ON c.customer_id = s.customer_id
GROUP BY CUBE (pr.medium, c.segment)
ORDER BY 3, 1, 2
