-- Customers who bought both in a shop and online, and never used a coupon.
SELECT count(*) AS buyers
FROM (
  SELECT customer_id FROM sales JOIN channels USING (channel_id) WHERE channel_name = 'shop'
  INTERSECT
  SELECT customer_id FROM sales JOIN channels USING (channel_id) WHERE is_online
  EXCEPT
  SELECT customer_id FROM sales JOIN promotions USING (promotion_id) WHERE medium = 'coupon') b
