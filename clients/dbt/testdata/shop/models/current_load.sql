{{ config(materialized='ephemeral') }}
select * from {{ ref('changes') }} where load = (select max(load) from {{ ref('changes') }})
