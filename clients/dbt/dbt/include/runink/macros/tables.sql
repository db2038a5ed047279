{% macro runink_create(kind, name, sql) -%}
  {%- if kind != 'temporary table' and config.get('contract', {}).enforced -%}
    {%- do get_assert_columns_equivalent(sql) -%}
    {#- These two warn that the constraints are not enforced. -#}
    {%- do adapter.render_raw_columns_constraints(model.columns) -%}
    {%- do adapter.render_raw_model_constraints(model.constraints) -%}
    {%- set sql = get_select_subquery(sql) -%}
  {%- endif -%}
  create {{ kind }} {{ name }} as {{ sql }}
{%- endmacro %}

{% macro runink__create_table_as(temporary, relation, sql) -%}
  {{ runink_create('temporary table' if temporary else 'table', relation.include(schema=not temporary).render(), sql) }}
{%- endmacro %}

{% macro runink__create_view_as(relation, sql) -%}
  {{ runink_create('view', relation.render(), sql) }}
{%- endmacro %}

{#- Runs the hooks of a model around the block that writes its table. The write is atomic, so it needs no second table. -#}
{% macro runink_build(kind='table') %}
  {% for key in ('grants', 'indexes') if config.get(key) %}
    {% do exceptions.raise_compiler_error('Runink does not support ' ~ key ~ '; remove that setting') %}
  {% endfor %}
  {{ run_hooks(pre_hooks, inside_transaction=false) }}
  {{ run_hooks(pre_hooks) }}
  {% set old = load_cached_relation(this) %}
  {% if old is not none and old.type != kind %}{% do adapter.drop_relation(old) %}{% endif %}
  {{ caller() }}
  {% do persist_docs(this, model) %}
  {{ run_hooks(post_hooks) }}
  {{ run_hooks(post_hooks, inside_transaction=false) }}
{% endmacro %}

{% macro runink_built(kind='table') %}
  {% do return({'relations': [this.incorporate(type=kind)]}) %}
{% endmacro %}

{% materialization table, adapter='runink' %}
  {% call runink_build() %}
    {% call statement('main') %}{{ create_table_as(false, this, sql) }}{% endcall %}
  {% endcall %}
  {% do return(runink_built()) %}
{% endmaterialization %}

{% materialization view, adapter='runink' %}
  {% call runink_build('view') %}
    {% call statement('main') %}{{ create_view_as(this, sql) }}{% endcall %}
  {% endcall %}
  {% do return(runink_built('view')) %}
{% endmaterialization %}

{% materialization seed, adapter='runink' %}
  {% set rows = load_agate_table() %}
  {% do store_result('agate_table', response='OK', agate_table=rows) %}
  {% call runink_build() %}
    {% call noop_statement('main', 'INSERT ' ~ rows | length, 'INSERT', rows | length) %}
      {{ adapter.load_seed(this, rows, config.get('column_types', {})) }}
    {% endcall %}
  {% endcall %}
  {% do return(runink_built()) %}
{% endmaterialization %}

{% materialization snapshot, adapter='runink' %}
  {% do exceptions.raise_compiler_error('Runink does not support snapshots; use an incremental model') %}
{% endmaterialization %}
