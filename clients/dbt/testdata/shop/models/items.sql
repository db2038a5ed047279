{{ config(materialized='incremental', unique_key=['id', 'day'], on_schema_change='append_new_columns') }}
select id, day, copy {% if is_incremental() %}, amount {% endif %}
from {{ ref('current_load') }}, (values (1), (2)) as copies (copy)
