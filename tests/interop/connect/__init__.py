"""Connect and its connectors, on real databases and beside Apache's worker."""
