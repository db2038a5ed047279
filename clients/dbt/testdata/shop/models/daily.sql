{{ config(materialized='incremental', incremental_strategy='microbatch', event_time='day', batch_size='day', begin='2026-03-01') }}
select day, count(*) as changes from {{ ref('changes') }} group by day
