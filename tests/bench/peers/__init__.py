"""Generates clusters, converts them for each compared program, and measures the programs."""
