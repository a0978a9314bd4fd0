"""SQL, compared with DuckDB and used by ksqlDB's clients."""
