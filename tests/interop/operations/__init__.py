"""Clusters of real nodes: the operator's procedures, upgrades, and mixed clusters."""
