{{ config(materialized='incremental') }}
select load, id, amount from {{ ref('changes') }}
{% if is_incremental() %} where load > (select max(load) from {{ this }}) {% endif %} -- a comment may end a model
