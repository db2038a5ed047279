-- Revenue and margin, with subtotals.
SELECT d.year_number, st.region, p.category, sum(s.amount) AS revenue, sum(s.amount - s.cost_amount) AS margin
FROM sales s JOIN dates d USING (date_id) JOIN stores st USING (store_id) JOIN products p USING (product_id)
GROUP BY ROLLUP (d.year_number, st.region, p.category)
ORDER BY 1, 2, 3
