{% materialization incremental, adapter='runink' %}
  {% call runink_build() %}
    {% set exists = load_cached_relation(this) is not none %}
    {% set is_new, is_partitioned = not exists or should_full_refresh(), exists and adapter.is_partitioned(this) %}
    {% set overwrites = runink_can_overwrite() and (is_new or is_partitioned) %}
    {#- No write changes whether a table is partitioned, or removes all its partitions. -#}
    {% if exists and is_new and (overwrites or is_partitioned) %}
      {#- A model that does not compile, or breaks its contract, must keep its table. -#}
      {% do adapter.get_column_schema_from_query(sql) %}
      {% if config.get('contract', {}).enforced %}{% do get_assert_columns_equivalent(sql) %}{% endif %}
      {% do adapter.drop_relation(this) %}
    {% endif %}
    {% if overwrites %}
      {% call noop_statement('main', 'OK') %}{{ runink_overwrite(sql, is_new) }}{% endcall %}
    {% else %}
      {% call statement('main') -%}
        {{ create_table_as(false, this, sql) if is_new else runink_increment(this.render(), sql) }}
      {%- endcall %}
    {% endif %}
  {% endcall %}
  {% do return(runink_built()) %}
{% endmaterialization %}

{% macro runink_can_overwrite() %}
  {% set has_predicates = config.get('predicates') or config.get('incremental_predicates') %}
  {% do return(runink_strategy() == 'microbatch' and model.config.batch_size != 'year' and not has_predicates) %}
{% endmacro %}

{% macro runink_overwrite(sql, is_new) -%}
  {%- if config.get('contract', {}).enforced %}{% do get_assert_columns_equivalent(sql) %}{% endif -%}
  {%- set new = adapter.get_column_schema_from_query(sql) -%}
  {%- set columns = new if is_new else runink_columns_after_change(adapter.get_columns_in_relation(this), new) -%}
  {%- set time = config.get('event_time').strip('"') -%}
  {%- set named = [] -%}
  {%- for column in columns if column.name | lower == time | lower %}{% do named.append(column.name) %}{% endfor -%}
  {%- set new_rows -%}
    select {{ runink_cast(new, columns) }} from ({{ sql }}
    )
  {%- endset -%}
  {{ adapter.overwrite_batch(this, new_rows, named | first or time, model.config.batch_size | string, model.config.begin | string, model.batch.event_time_start | string) }}
{%- endmacro %}

{#- Only an append adds a file. Any other change writes the whole table, and fails if another run has written it meanwhile. -#}
{% macro runink_increment(table, sql) -%}
  {%- if config.get('contract', {}).enforced %}{% do get_assert_columns_equivalent(sql) %}{% endif -%}
  {%- set old, new = adapter.get_columns_in_relation(this), adapter.get_column_schema_from_query(sql) -%}
  {%- set columns = runink_columns_after_change(old, new) -%}
  {%- set is_replaced = runink_is_replaced() | trim -%}
  {%- set new_rows -%}
    select {{ runink_cast(new, columns) }} from ({{ sql }}
    )
  {%- endset -%}
  {%- if is_replaced and runink_strategy() == 'merge' %}{% do runink_check_keys_are_unique(new_rows) %}{% endif -%}
  {%- if not is_replaced and columns == old -%}
    insert into {{ table }} by name {{ new_rows }}
  {%- else -%}
    create table {{ table }} as with dbt_new_rows as ({{ new_rows }})
    select {{ runink_cast(old, columns) }} from {{ table }} as DBT_INTERNAL_DEST where ({{ is_replaced or 'false' }}) is not true
    union all
    select * from dbt_new_rows
  {%- endif -%}
{%- endmacro %}

{% macro runink_strategy() %}
  {% set strategy = config.get('incremental_strategy') or ('delete+insert' if config.get('unique_key') else 'append') %}
  {% if strategy not in adapter.valid_incremental_strategies() %}
    {% do exceptions.raise_compiler_error('incremental_strategy must be one of ' ~ adapter.valid_incremental_strategies() | join(', ')) %}
  {% endif %}
  {% for key in ('merge_update_columns', 'merge_exclude_columns') if config.get(key) %}
    {% do exceptions.raise_compiler_error('Runink does not support ' ~ key ~ '; select the old values from {{ this }} instead') %}
  {% endfor %}
  {% do return(strategy) %}
{% endmacro %}

{% macro runink_keys() %}
  {% set key = config.get('unique_key') or [] %}
  {% do return([key] if key is string else key) %}
{% endmacro %}

{#- The condition for the rows of the table that the new ones replace, or nothing. -#}
{% macro runink_is_replaced() %}
  {% set strategy, time = runink_strategy(), config.get('event_time') %}
  {% set predicates = config.get('predicates') or config.get('incremental_predicates') or [] %}
  {% if strategy == 'microbatch' %}
    {{ time }} >= '{{ model.batch.event_time_start }}' and {{ time }} < '{{ model.batch.event_time_end }}'
    {% for predicate in predicates %} and ({{ predicate }}){% endfor %}
  {% elif strategy != 'append' and runink_keys() %}
    ({{ runink_keys() | join(', ') }}) in (select {{ runink_keys() | join(', ') }} from dbt_new_rows)
    {% for predicate in predicates %} and ({{ predicate }}){% endfor %}
  {% endif %}
{% endmacro %}

{% macro runink_check_keys_are_unique(new_rows) %}
  {% set keys = runink_keys() | join(', ') %}
  {% set duplicates %}
    select count(*) from ({{ new_rows }}) where {{ runink_keys() | join(' is not null and ') }} is not null
    group by {{ keys }} having count(*) > 1 limit 1
  {% endset %}
  {% if run_query(duplicates) | length %}
    {% do exceptions.raise_compiler_error('duplicate unique_key: several new rows have the same ' ~ keys ~ '; remove them, or use delete+insert') %}
  {% endif %}
{% endmacro %}

{#- Applies on_schema_change to the columns of the table and of the query. -#}
{% macro runink_columns_after_change(old, new) %}
  {% set policy = incremental_validate_on_schema_change(config.get('on_schema_change'), default='ignore') %}
  {% set added, removed = runink_missing(new, old), runink_missing(old, new) %}
  {% if policy == 'sync_all_columns' %}
    {% do return(new) %}
  {% elif policy == 'append_new_columns' %}
    {% do return(old + added) %}
  {% elif removed or policy == 'fail' and (added or diff_column_data_types(new, old)) %}
    {% do exceptions.raise_compiler_error(
      'the model has the columns ' ~ runink_describe(new) ~ ', but its table has ' ~ runink_describe(old)
      ~ '; set on_schema_change, or use --full-refresh') %}
  {% endif %}
  {% do return(old) %}
{% endmacro %}

{% macro runink_missing(columns, others) %}
  {% set names, missing = others | map(attribute='name') | map('lower') | list, [] %}
  {% for column in columns if column.name | lower not in names %}{% do missing.append(column) %}{% endfor %}
  {% do return(missing) %}
{% endmacro %}

{% macro runink_describe(columns) -%}
  ({% for column in columns %}{{ column.name }} {{ column.dtype }}{{ ', ' if not loop.last }}{% endfor %})
{%- endmacro %}

{#- A select list that gives rows with the columns `given` the columns `wanted`. -#}
{% macro runink_cast(given, wanted) -%}
  {%- for column in wanted -%}
    {%- set name = adapter.quote(column.name) -%}
    cast({{ 'null' if runink_missing([column], given) else name }} as {{ column.dtype }}) as {{ name }}{{ ', ' if not loop.last }}
  {%- endfor -%}
{%- endmacro %}
