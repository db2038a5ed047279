"""The macros of the dbt adapter for Runink."""
