"""Kerberos, Amazon MSK's signatures, and the Java judges of the security suites."""
