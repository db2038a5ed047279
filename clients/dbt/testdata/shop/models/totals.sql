{{ config(materialized='table', post_hook="insert into shop.builds by name select count(*) as n from {{ this }}") }}
select
    sum(amount)::bigint as total,
    {{ dbt.listagg('id::text', "'-'", 'order by id', 2) }} as first_ids,
    {{ dbt.datediff("date '2026-01-31'", dbt.dateadd('month', 1, "date '2026-01-31'"), 'day') }} as days
from {{ ref('latest') }}
