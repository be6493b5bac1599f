"""Draws the chart that both parties review."""

from pathlib import Path

from matplotlib.figure import Figure


def draw_counts(counts: dict[str, int], file: Path) -> None:
    """Draws a bar for each topic."""
    figure = Figure(figsize=(5, 3), layout="constrained")
    axes = figure.subplots()
    axes.bar_label(axes.bar(list(counts), list(counts.values())))
    axes.set(title="Messages by topic", ylabel="Messages", ymargin=0.15)
    figure.savefig(file)
