{% macro runink__current_timestamp() %}now(){% endmacro %}

{% macro runink__safe_cast(field, type) %}try_cast({{ field }} as {{ type }}){% endmacro %}

{% macro runink__dateadd(datepart, interval, from_date_or_timestamp) -%}
  ({{ from_date_or_timestamp }} + ({{ interval }}) * interval '1 {{ datepart }}')
{%- endmacro %}

{% macro runink__datediff(first_date, second_date, datepart) -%}
  date_diff('{{ datepart }}', cast({{ first_date }} as timestamp), cast({{ second_date }} as timestamp))
{%- endmacro %}

{% macro runink__listagg(measure, delimiter_text, order_by_clause, limit_num) -%}
  array_to_string((array_agg({{ measure }} {{ order_by_clause or '' }}))[1:{{ limit_num or -1 }}], {{ delimiter_text }})
{%- endmacro %}
