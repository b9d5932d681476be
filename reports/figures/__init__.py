"""Draws the figures of reports as SVG."""
