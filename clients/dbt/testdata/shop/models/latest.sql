{{ config(materialized='incremental', incremental_strategy='merge', unique_key='id', alias='Latest') }}
select id, amount from {{ ref('current_load') }}
{% if var('duplicates', false) %} union all select id, 0 from {{ ref('current_load') }} {% endif %}
