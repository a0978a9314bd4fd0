"""The programs that the manual and `examples/` show to users."""
