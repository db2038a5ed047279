-- Unusually large sales of goods from poorly rated suppliers.
SELECT su.supplier_name, count(*) AS lines, sum(s.amount) AS revenue
FROM suppliers su JOIN sales s ON s.supplier_code = su.supplier_code
WHERE su.rating <= 2 AND s.quantity > (SELECT 2 * avg(o.quantity) FROM sales o WHERE o.product_id = s.product_id)
GROUP BY su.supplier_name
ORDER BY revenue DESC, su.supplier_name
LIMIT 30
